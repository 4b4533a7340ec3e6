#include "server/group_member.h"

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "base/check.h"
#include "server/anti_entropy.h"
#include "server/log.h"

namespace capstan {

using consensus::Configuration;
using consensus::Entry;
using consensus::Index;
using consensus::Member;
using consensus::Message;
using consensus::PeerId;
using consensus::ReadPoint;
using consensus::Time;

namespace {

constexpr uint8_t kStoredGroupVersion = 1;
enum StoredGroupFlag : uint8_t { kRebuilt = 2, kRetired = 4, kWriter = 8, kLogPosition = 16 };
constexpr uint8_t kStoredGroupFlags = kRebuilt | kRetired | kWriter | kLogPosition;
constexpr Time kMoveInterval = 10'000 * consensus::kMillisecond;

const Member* find_member(const Configuration& configuration, PeerId peer) {
  for (const auto* const list : {&configuration.voters(), &configuration.outgoing(), &configuration.learners()}) {
    for (const Member& member : *list) {
      if (member.id == peer) return &member;
    }
  }
  return nullptr;
}

}  // namespace

std::string StoredGroup::encode() const {
  std::string bytes;
  Encoder out(bytes);
  out.u8(kStoredGroupVersion);
  out.u64(self);
  out.u64(log.value);
  out.varint(base.index);
  out.varint(base.term);
  out.bytes(base.configuration.encode());
  out.u64(hard_state.term);
  out.u64(hard_state.voted_for);
  const bool writes = writer.log != LogId{};
  out.u8((rebuilt ? kRebuilt : 0) | (retired.empty() ? 0 : kRetired) | (writes ? kWriter : 0) |
         (log_position == 0 ? 0 : kLogPosition));
  if (!retired.empty()) retired.encode(out);
  if (writes) {
    out.u64(writer.log.value);
    out.bytes("");
  }
  if (log_position != 0) out.varint(log_position);
  return bytes;
}

Result<StoredGroup> StoredGroup::decode(std::string_view bytes) {
  StoredGroup group;
  Decoder in(bytes);
  const uint8_t version = in.u8();
  group.self = in.u64();
  group.log = LogId{in.u64()};
  group.base.index = in.varint();
  group.base.term = in.varint();
  Result<Configuration> configuration = Configuration::decode(in.bytes());
  group.hard_state.term = in.u64();
  group.hard_state.voted_for = in.u64();
  const uint8_t flags = in.u8();
  group.rebuilt = (flags & kRebuilt) != 0;
  if ((flags & kRetired) != 0) group.retired = RetiredWriters::decode(in);
  if ((flags & kWriter) != 0) {
    group.writer = {LogId{in.u64()}};
    in.bytes();  // the boot identity, unused
  }
  if ((flags & kLogPosition) != 0) group.log_position = in.varint();
  if (version != kStoredGroupVersion || (flags & ~kStoredGroupFlags) != 0 || !in.done() || !configuration ||
      !group.log.agreed() || group.self == consensus::kNoPeer || group.writer.log.agreed()) {
    return Error{ErrorCode::kCorrupt, "what LMDB says of the shard's Raft group is malformed"};
  }
  group.base.configuration = std::move(*configuration);
  return group;
}

GroupMember::GroupMember(ShardId shard, const StoredGroup& stored, const Options& options, Services services,
                         consensus::Recovered recovered, WriterRecovery writers, lmdb_store::Position first_unapplied,
                         uint64_t seed, Time now)
    : shard_(shard),
      log_(stored.log),
      options_(options),
      services_(std::move(services)),
      retired_writers_(stored.retired),
      writers_(shard,
               WriterLogs::Services{
                   services_.journal,
                   services_.keyspace,
                   retired_writers_,
                   [this] { return others(); },
                   services_.to_node,
                   [this](const Record& record) { note_joined(record); },
               },
               {options.log_bytes, options.record_bytes, options.pinned_bytes}, std::move(writers), ~seed),
      pending_(services_.keyspace),
      replica_(shard, options.group,
               Replica::Services{
                   services_.journal,
                   services_.send,
                   [this](Index index, const Entry& entry) { apply(index, entry); },
                   [this](Index index) { return empty_record(index); },
                   [this](Index, std::string_view record) { return holds_context_of(record); },
                   options.pinned_bytes,
                   [this](PeerId peer) { return ready_to_lead(peer); },
                   [this] { return protocol_version_ >= kQuorumProtocol; },
               },
               std::move(recovered), first_unapplied, seed, now),
      rebuilds_(shard, stored.log, rebuild_services(), seed),
      anti_entropy_(std::make_unique<AntiEntropy>(shard, *this, services_, rebuilds_, seed + 1, now)) {
  observe(services_.keyspace.last_stamp());
}

GroupMember::~GroupMember() = default;

std::string_view GroupMember::node_of(PeerId peer) const {
  if (const Member* const member = find_member(group().configuration(), peer)) return member->node;
  const auto stranger = strangers_.find(peer);
  return stranger == strangers_.end() ? std::string_view() : stranger->second;
}

// A clock that is wrong elsewhere does not make keys expire here.
void GroupMember::observe(Hlc stamp) {
  const int64_t now_ms = services_.wall_ms();
  if (services_.clock.observe(stamp, now_ms, options_.max_clock_skew_ms) || std::exchange(skew_told_, true)) return;
  log_warning("shard " + std::to_string(shard_) + ": a record was written " + std::to_string(stamp.ms() - now_ms) +
              " ms after the time that this system's clock shows: one of the nodes' clocks is wrong");
}

void GroupMember::receive(std::string_view node, const Message& message, Time now) {
  // A new replica does not know those who came after the founders.
  if (find_member(group().configuration(), message.from) == nullptr) {
    constexpr size_t kMaxStrangers = 64;
    if (strangers_.size() >= kMaxStrangers) strangers_.clear();
    strangers_[message.from] = node;
  }
  replica_.receive(message, now);
}

std::vector<PeerId> GroupMember::peers_on(std::string_view node) const {
  std::vector<PeerId> peers;
  for (const consensus::Member& member : group().configuration().members()) {
    if (member.node == node) peers.push_back(member.id);
  }
  return peers;
}

void GroupMember::send_committed(std::string_view node, Index index) {
  for (const PeerId peer : peers_on(node)) {
    const Message prefix = group().committed_after(peer, index);
    if (!prefix.entries.empty()) services_.send(prefix);
  }
}

void GroupMember::peer_connected(std::string_view node, Time now) {
  for (const PeerId peer : peers_on(node)) group().peer_connected(peer, now);
  writers_.peer_connected(node);
}

void GroupMember::peer_lost(std::string_view node, Time now) {
  for (const PeerId peer : peers_on(node)) group().peer_lost(peer, now);
  rebuilds_.peer_lost(node);
}

std::string_view GroupMember::leader() const { return node_of(group().leader()); }

// ---- leading

bool GroupMember::serves() const {
  return led_term_ != 0 && leads_in(led_term_) && group().transferring_to() == consensus::kNoPeer &&
         replica_.applied() >= inherited_;
}

Result<> GroupMember::propose(const Record& record, Time now) {
  CHECK(record.dot.number == next_number());
  encoded_.clear();
  Encoder out(encoded_);
  encode_record(record, retired_writers_.shorten(record.context), out);
  if (encoded_.size() > options_.record_bytes) {
    return Error{ErrorCode::kInvalid, "ERR the command changes more at once than replicas can be sent: " +
                                          std::to_string(options_.record_bytes) + " bytes"};
  }
  const std::optional<Index> index = replica_.propose(encoded_, now);
  if (!index) return Error{ErrorCode::kFull, "no room in the journal"};
  CHECK(*index == record.dot.number);
  services_.clock.advance_to(record.hlc);
  note_context(record.context, *index);
  pending_.add(record);
  return {};
}

// A record's own commit proves that this was the leader when the command came; anything else has to be confirmed
// (model, "Levels").
ReplyGate GroupMember::reply_gate(bool wrote, Saw saw, Time now) {
  constexpr ReplyGate kNever{0, {0, 1}, false};
  if (!wrote && saw.unsettled && !settle(now)) return kNever;
  const Index last = group().log().last();
  const bool waits = saw.pending || saw.unsettled;
  const ReadPoint point = wrote ? ReadPoint{last, 0} : group().read(waits ? last : 0, now);
  return {group().term(), point, wrote};
}

// An entry is named by its index and term, and all before it come with it: if the last one that the reply saw has
// committed, whoever leads by then, it is true.
ReplyFate GroupMember::fate(const ReplyGate& gate) const {
  if (leads_in(gate.term)) return group().released(gate.point) ? ReplyFate::kTrue : ReplyFate::kOpen;
  // A read that came when the lease was in doubt: nobody will confirm any more that this was the leader then.
  if (gate.point.round != 0) return ReplyFate::kVoid;
  switch (group().fate(gate.point.index, gate.term)) {
    case consensus::Group::Fate::kOpen:
      return ReplyFate::kOpen;
    case consensus::Group::Fate::kCommitted:
      return ReplyFate::kTrue;
    case consensus::Group::Fate::kReplaced:
      return ReplyFate::kVoid;
    case consensus::Group::Fate::kForgotten:
      return ReplyFate::kUnknown;
  }
  CHECK(false);
}

uint32_t GroupMember::others_with(Index index) const {
  uint32_t holders = 0;
  for (const Member& member : group().configuration().members()) {
    const consensus::Progress* const progress = group().progress(member.id);
    if (progress != nullptr && progress->match() >= index) ++holders;
  }
  return holders;
}

bool GroupMember::current_since(Time since) const {
  return (!group().leads() || serves()) && replica_.applied() >= group().commit() && group().current_since(since);
}

// Stamp and context of the log's last record.
Record GroupMember::last_head() const {
  Record last;
  const consensus::Log& entries = group().log();
  if (entries.last() < entries.first()) {
    last.hlc = services_.keyspace.last_stamp();  // its context is applied
    return last;
  }
  Decoder in(entries.entry(entries.last()).record);
  CHECK(decode_record_head_into(log_, in, last), "a record of log R can be read");
  return last;
}

// It may stand behind entries that are not applied yet, and its context "never falls below the previous one's".
Record GroupMember::blank_record(Index index) {
  const Record last = last_head();
  observe(last.hlc);
  Record record;
  record.dot = {log_, index};
  record.hlc = services_.clock.next(0);  // it changes nothing: only its place counts, not the time
  record.context = services_.keyspace.applied();
  record.context.merge(last.context);
  record.context.set(log_, index - 1);
  return record;
}

std::string GroupMember::empty_record(Index index) {
  const Record record = blank_record(index);
  note_context(record.context, index);
  std::string bytes;
  Encoder out(bytes);
  encode_record(record, retired_writers_.shorten(record.context), out);
  return bytes;
}

void GroupMember::notice_leadership(Time now) {
  const bool leads = group().leads();
  if (group().leader() != leader_seen_) {
    leader_seen_ = group().leader();
    log_info("shard " + std::to_string(shard_) + ": " +
             (leader_seen_ == consensus::kNoPeer ? "no leader" : "led by " + std::string(leader())) + ", term " +
             std::to_string(group().term()));
    if (!leader().empty()) last_leader_ = leader();
  }
  if (led_term_ != 0 && !leads_in(led_term_)) {
    led_term_ = 0;
    pending_.drop();
    unsettled_.clear();
  }
  if (!leads || led_term_ != 0) return;
  led_term_ = group().term();
  next_move_ = std::min(next_move_, now + kMoveInterval);
  moves_ = 0;
  inherited_ = group().log().last();
}

// ---- the turn

void GroupMember::end_turn(Time now) {
  // What this node writes alone leaves it, in whatever form, once a crash of the process cannot take it any more.
  if (writers_.unwritten()) {
    CHECK(services_.journal.write().ok(), "the journal can be written");
    writers_.written();
  }
  notice_leadership(now);  // before what others have proposed is applied
  rebuilds_.drive(now);
  replica_.end_turn(now);
  notice_leadership(now);
  if (!services_.keyspace.rebuilding()) join_writers();
  settle_in_time(now);
  anti_entropy_->drive(now);
  cut_log(now);
}

void GroupMember::journal_advanced(Time now) {
  replica_.journal_advanced(now);
  retire_writers(now);
  writers_.spread(leader(), rebuilds_.needed(now), now);
}

void GroupMember::apply(Index index, const Entry& entry) {
  Decoder in(entry.record);
  CHECK(decode_record_into(log_, in, record_), "a record of log R can be read");
  lmdb_store::Keyspace& keyspace = services_.keyspace;
  CHECK(record_.dot.number == index && keyspace.applied()[log_] + 1 == index);
  retired_writers_.complete(record_.context);
  if (!keyspace.applied().covers(record_.context)) join_context(record_);
  keyspace.apply(record_, keyspace.has_newer_rows() ? Replay::kYes : Replay::kNo);
  observe(record_.hlc);
  writers_.settle(record_.context);
  unsettled_.committed(index);
  if (record_.retires) note_retired(*record_.retires, index);
  if (!pending_.empty()) pending_.applied(record_);
}

void GroupMember::cut_log(Time now) {
  const consensus::Log& entries = group().log();
  if (entries.bytes() <= options_.log_bytes) return;
  Index to = entries.base();
  Index most = std::min(replica_.applied(), group().durable_index());
  std::optional<Clock> needed;
  if (!overloaded()) needed = rebuilds_.needed(now);
  // Who has only been away for a moment shall not have to be rebuilt, and who was rebuilt not again.
  constexpr Time kMoment = 1000 * consensus::kMillisecond;
  constexpr uint64_t kLogsOfAMoment = 8;
  const bool patient = needed || entries.bytes() <= kLogsOfAMoment * options_.log_bytes;
  bool copying = !group().leads();  // perhaps; a leader knows who is rebuilt
  for (const Member& member : group().configuration().members()) {
    const consensus::Progress* const progress = group().progress(member.id);
    if (progress == nullptr) continue;
    if (progress->state() == consensus::Progress::State::kRebuild) {
      copying = true;
    } else if (patient && now - progress->heard_at() < kMoment) {
      most = std::min(most, progress->match());
    }
  }
  if (copying && needed) most = std::min(most, (*needed)[log_]);
  for (uint64_t bytes = entries.bytes(); to < most && bytes > options_.log_bytes / 2;) bytes -= entries.bytes_at(++to);
  if (to > entries.base()) replica_.cut(to);
}

// ---- rebuilding

RebuildDriver::Services GroupMember::rebuild_services() {
  return {.keyspace = services_.keyspace,
          .replica = replica_,
          .writers = writers_,
          .retired = retired_writers_,
          .to_node = services_.to_node,
          .leader = [this] { return leader(); },
          .whole = [this] { return whole(); },
          .store = [this] { return services_.store(rebuilt_state()); },
          .protocol_version = [this] { return protocol_version(); }};
}

Result<> GroupMember::receive_rebuild(std::string_view node, std::span<const std::string_view> words, Time now) {
  return words[0] == kRepairMessage ? anti_entropy_->receive(node, words, now) : rebuilds_.receive(node, words, now);
}

Time GroupMember::next_deadline() const {
  return writers_.has_more_to_join() ? 0 : rebuilds_.next_deadline(group().next_deadline());
}

// ---- members

void GroupMember::mend_membership(std::span<const std::string> nodes, std::span<const PeerId> lives, Time now) {
  const Configuration& configuration = group().configuration();
  if (!serves() || configuration.joint()) return;
  const auto life_of = [&](const std::string& node) {
    const auto found = std::find(nodes.begin(), nodes.end(), node);
    return found == nodes.end() ? consensus::kNoPeer : lives[static_cast<size_t>(found - nodes.begin())];
  };
  const auto gone = [&](const Member& member) {
    const PeerId life = life_of(member.node);
    return life != consensus::kNoPeer && life != member.id;
  };
  std::vector<Member> voters = configuration.voters();
  std::vector<Member> learners = configuration.learners();
  for (const Member& member : configuration.members()) {
    if (!gone(member)) continue;
    std::erase(voters, member);
    std::erase(learners, member);
    const Member successor{life_of(member.node), member.node};
    if (!configuration.is_member(successor.id)) learners.push_back(successor);
    log_info("shard " + std::to_string(shard_) + ": " + member.node + " came back without its data, it is replaced");
    change_members(std::move(voters), std::move(learners), now);
    return;
  }
  for (const Member& learner : configuration.learners()) {
    // Who voted in an earlier life may still be among the learners: only who is there votes.
    if (life_of(learner.node) != learner.id) continue;
    std::vector<Member> more = voters;
    std::vector<Member> fewer = learners;
    more.push_back(learner);
    std::erase(fewer, learner);
    if (change_members(std::move(more), std::move(fewer), now)) return;  // else this one has not caught up
  }
}

void GroupMember::prefer_leader(std::string_view node, Time now) {
  constexpr unsigned kMostDoublings = 6;
  if (!serves() || node == leader() || now < next_move_ || anti_entropy_->repairing()) return;
  for (const Member& member : group().configuration().voters()) {
    if (member.node != node) continue;
    const consensus::Progress* const progress = group().progress(member.id);
    const bool able = progress != nullptr && progress->state() == consensus::Progress::State::kReplicate &&
                      progress->match() >= group().commit();
    if (!able || !ready_to_lead(member.id)) return;
    // It may refuse (its disk is full, say), and nobody is served meanwhile.
    next_move_ = now + (kMoveInterval << std::min(moves_++, kMostDoublings));
    if (group().transfer(member.id, now))
      log_info("shard " + std::to_string(shard_) + ": back to its leader " + member.node);
  }
}

Result<> GroupMember::transfer(std::string_view node, Time now) {
  if (!serves()) return Error{ErrorCode::kInvalid, "this node does not lead the shard"};
  if (writers_.has_backlog(node)) return Error{ErrorCode::kInvalid, "that node's backlog of writes is still spreading"};
  for (const Member& member : group().configuration().voters()) {
    if (member.node == node) return group().transfer(member.id, now);
  }
  return Error{ErrorCode::kNotFound, "no voter of the shard is on that node"};
}

// What cannot be done now is tried again later.
bool GroupMember::change_members(std::vector<Member> voters, std::vector<Member> learners, Time now) {
  if (voters.empty()) return false;
  const Result<> changed = group().change_members(Configuration(std::move(voters), std::move(learners)), now);
  if (changed) log_info("shard " + std::to_string(shard_) + ": its replicas change");
  return changed.ok();
}

// ---- flushes and reports

StoredGroup GroupMember::state_at(consensus::Log::Base base) const {
  StoredGroup stored{group().self(), log_, std::move(base), group().hard_state(), false, retired_writers_};
  stored.writer = writers_.identity();
  if (flushable_position() < replica_.flushable_position()) {
    stored.log_position = replica_.flushable_position();
  }
  return stored;
}

StoredGroup GroupMember::rebuilt_state() const {
  const Rebuild::Outcome& finished = *rebuilds_.finished();
  StoredGroup stored = state_at(finished.base);
  stored.rebuilt = true;
  if (finished.source_term > group().term()) stored.hard_state = {finished.source_term, consensus::kNoPeer};
  return stored;
}

std::string GroupMember::stored_state() const {
  // Any flush may be the one that stores it, if the first could not for want of space.
  if (rebuilds_.finished()) return rebuilt_state().encode();
  const consensus::Log& entries = group().log();
  const Index applied = replica_.applied();
  return state_at({applied, entries.term_at(applied), entries.configuration_at(applied)}).encode();
}

void GroupMember::describe(ShardStatus& status, Time now) const {
  const consensus::Group& its = group();
  status.leader = leader();
  status.last_leader = last_leader_;
  status.leads = its.leads();
  status.serves = serves();
  status.term = its.term();
  status.commit = its.commit();
  status.applied = replica_.applied();
  status.last = its.log().last();
  status.first = its.log().first();
  status.log_bytes = its.log().bytes();
  status.repair = anti_entropy_->counters();
  status.backlog_bytes = writers_.backlog_bytes();
  if (rebuilding()) status.rebuilt_keys = rebuilds_.keys();
  for (const Member& member : its.configuration().members()) {
    ReplicaStatus& replica = status.replicas.emplace_back();
    replica.node = member.node;
    replica.peer = member.id;
    replica.voter = its.configuration().is_voter(member.id);
    const consensus::Progress* const progress = status.leads ? its.progress(member.id) : nullptr;
    if (member.id == its.self()) {
      replica.rebuilding = rebuilding();
      if (!status.leads) continue;
      replica.match = its.durable_index();
      replica.active = true;
    } else if (progress != nullptr) {
      replica.match = progress->match();
      replica.active = now - progress->heard_at() < options_.group.election_timeout_max;
      replica.rebuilding = progress->state() == consensus::Progress::State::kRebuild;
    }
  }
  for (const Dot& end : services_.keyspace.applied()) {
    if (end.log.agreed()) continue;
    const bool own = end.log == writers_.identity().log;
    status.writers.push_back({end.log, std::string(own ? node_of(its.self()) : writers_.node_of(end.log)), end.number,
                              retired_writers_.contains(end.log)});
  }
}

}  // namespace capstan
