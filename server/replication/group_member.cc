#include "server/replication/group_member.h"

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "base/check.h"
#include "base/mutant.h"
#include "lmdb-store/keyspace/prefetcher.h"
#include "quorum/model/contribution_folding.h"
#include "server/process/log.h"
#include "server/process/rejoin.h"
#include "server/replication/anti_entropy.h"
#include "server/replication/history/catch_up.h"
#include "server/replication/writers/undecided_records.h"

namespace capstan {

using consensus::Configuration;
using consensus::Entry;
using consensus::Index;
using consensus::Member;
using consensus::Message;
using consensus::PeerId;
using consensus::ReadPoint;
using consensus::Time;
using lmdb_store::Flow;

namespace {

const Member* find_member(const Configuration& configuration, PeerId peer) {
  for (const auto* const list : {&configuration.voters(), &configuration.outgoing(), &configuration.learners()}) {
    for (const Member& member : *list) {
      if (member.id == peer) return &member;
    }
  }
  return nullptr;
}

// Prefetches the keys of the next committed entries. Returns the index of the last one.
Index prefetch_entries(const consensus::Group& group, Index first, lmdb_store::Keyspace& keyspace) {
  constexpr Index kEntries = 16;
  const Index last = std::min(group.commit(), first + kEntries - 1);
  lmdb_store::Prefetcher prefetcher;
  for (Index i = first; i <= last; ++i) prefetcher.add(keyspace, peek_first_key(group.log().entry(i).record), true);
  prefetcher.run();
  return last;
}

// For the keys of a shared record. The applier itself prefetches those of a large one.
void prefetch_keys(const Record& record, lmdb_store::Keyspace& keyspace) {
  constexpr size_t kMaxKeys = 32;
  if (record.keys.size() > kMaxKeys) return;
  lmdb_store::Prefetcher prefetcher;
  for (const KeyEffect& effect : record.keys) {
    prefetcher.add(keyspace, effect.key, true, effect.elements.empty() ? std::string_view() : effect.elements[0].id);
  }
  prefetcher.run();
}

}  // namespace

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
                   [this](const RecordLog& records, uint64_t to, uint64_t excess) {
                     return history_->archive(records, to, excess);
                   },
                   services_.to_node_urgently,
                   services_.to_node_sharing,
               },
               {options.log_bytes, options.record_bytes, options.pinned_bytes}, std::move(writers), ~seed),
      settler_(stored.log, services_.keyspace.meta().applied()),
      pending_(services_.keyspace),
      replica_(shard, options.group,
               Replica::Services{
                   services_.journal,
                   services_.send,
                   [this](Index index, const Entry& entry) { return apply(index, entry); },
                   [this](Index index) { return encode_own(blank_record(index)); },
                   [this](Index, std::string_view record) { return holds_context_of(record); },
                   options.pinned_bytes,
                   [this](PeerId peer) { return ready_to_lead(peer); },
                   services_.vote_file,
                   [this](Index index) { return probe_record(index); },
                   [this] { return is_warming_up(); },
                   [this] { return should_yield(); },
               },
               std::move(recovered), first_unapplied, seed, now),
      history_(make_history(now)),
      catch_up_(std::make_unique<CatchUp>(*history_)),
      rebuilds_(shard, stored.log, rebuild_services(), seed),
      anti_entropy_(std::make_unique<AntiEntropy>(shard, *this, services_, rebuilds_, seed + 1, now)) {
  observe(services_.keyspace.meta().last_stamp());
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
  } else {
    heard_at_[message.from] = now;
  }
  replica_.receive(message, now);
}

Result<> GroupMember::receive(std::string_view node, std::span<const std::string_view> words, Time now) {
  if (words[0] == kWritersMessage) return receive_writers(node, words, now);
  if (words[0] == kCatchUpMessage) return catch_up_->receive(node, words, now);
  if (words[0] == kLossesMessage) return anti_entropy_->self_repair().survey().receive(node, words);
  return words[0] == kRepairMessage ? anti_entropy_->receive(node, words, now) : rebuilds_.receive(node, words, now);
}

bool GroupMember::has_heard(PeerId peer, Time since) const {
  const auto heard = heard_at_.find(peer);
  return heard != heard_at_.end() && heard->second >= since;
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
  catch_up_->link_changed(node);
}

void GroupMember::peer_lost(std::string_view node, Time now) {
  for (const PeerId peer : peers_on(node)) replica_.peer_lost(peer, now);
  rebuilds_.peer_lost(node);
  catch_up_->link_changed(node);
}

// A replaced disk has no state of the group until it has applied an entry. After a start, rows may be newer than the
// keyspace's clock.
RecoveryState GroupMember::recovery() const {
  const bool has_begun = replica_.applied() > 0 || group().log().configuration_at(0).is_voter(group().self());
  const bool has_newer_rows = services_.keyspace.meta().has_newer_rows();
  return recovery_state({.is_in_transfer = group().rebuilding(),
                         .has_group_state = has_begun && !has_newer_rows && writers_.may_write(),
                         .applies_own_journal = is_replaying() || writers_.awaits_rows(),
                         .gives_way = rebuilds_.defers(),
                         .fetches_history = catch_up_->is_active()});
}

std::string_view GroupMember::leader() const { return node_of(group().leader()); }

// ---- leading

bool GroupMember::serves() const {
  return led_term_ != 0 && leads_in(led_term_) && group().transferring_to() == consensus::kNoPeer &&
         replica_.applied() >= inherited_;
}

Result<> GroupMember::propose(const Record& record, Time now, std::string_view receipts) {
  CHECK(record.dot.number == next_number() && !shared_.is_open(), "STRONG: a command has seen all pending records");
  if (replica_.applied() < inherited_) return Error{ErrorCode::kFull, "the leader serves only reads"};
  const RecordEncoder::Encoded encoded = encoder_.encode(record, retired_writers_.shorten(record.context), receipts);
  if (encoded.bytes.size() > options_.record_bytes) {
    return Error{ErrorCode::kInvalid, "ERR the command changes more at once than replicas can be sent: " +
                                          std::to_string(options_.record_bytes) + " bytes"};
  }
  const std::optional<Index> index = replica_.propose(encoded.bytes, now, encoded.shared());
  if (!index) return Error{ErrorCode::kFull, "no room in the journal"};
  CHECK(*index == record.dot.number);
  proposed_bytes_ = encoded.bytes.size();
  credit().note_proposed(encoded.bytes.size(), record.keys.size());
  services_.clock.advance_to(record.hlc);
  settler_.proposed(record.context, *index);
  if (encoded.large.empty()) {
    pending_.add(record);
  } else {
    pending_.add_lazily(record, encoded.large);
  }
  if (record.evaluated) last_transaction_ = *index;
  return {};
}

// The journal's room is reserved here, so that a full disk refuses this record and not the earlier ones.
Result<> GroupMember::propose_shared(const Record& record, SharedRecord::Part part, std::string_view receipts,
                                     std::string_view mark) {
  CHECK(record.dot.number == next_number(), "STRONG: a command has seen all pending records");
  const bool opens = !shared_.is_open();
  if (opens) shared_.open(record, retired_writers_.shorten(record.context), mark);
  const auto reserve = [this](size_t bytes) { return replica_.reserve_proposal(proposed_bytes_ = bytes); };
  if (!shared_.add(record, part, receipts, reserve)) return Error{ErrorCode::kFull, "no room in the journal"};
  if (opens) {
    services_.clock.advance_to(record.hlc);
    settler_.proposed(record.context, record.dot.number);
  }
  return {};
}

void GroupMember::append_shared(Time now) {
  const uint64_t number = next_number();
  const size_t keys = shared_.keys();
  pending_.extend_lazily(shared_.head(), shared_.effects());
  const RecordEncoder::Encoded entry = shared_.close();
  CHECK(group().propose(entry.bytes, now, entry.shared()) == number, "groups rule 1: the leader still serves");
  credit().note_proposed(entry.bytes.size(), keys);
}

// A record's own commit proves that this was the leader when the command came; anything else has to be confirmed
// (model, "Levels").
ReplyGate GroupMember::reply_gate(bool wrote, Saw saw, Time now) {
  constexpr ReplyGate kNever{0, {0, 1}, false};
  // A read-only leader has evaluated without its inherited entries, so their commit would not make the reply true.
  if (!wrote && saw.unsettled && (replica_.applied() < inherited_ || !settle(now))) return kNever;
  if (wrote) return {group().term(), {last_number(), 0}, true, proposed_bytes_};
  const bool waits = saw.pending || saw.unsettled;
  ReadPoint point = group().read(0, now);
  if (waits) point.index = std::max(point.index, last_number());
  if (!waits && replica_.applied() < inherited_ && leads_in(read_only_term_)) point.index = 0;
  return {group().term(), point, false};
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
  if (!group().current_since(since)) return false;
  if (replica_.applied() >= group().commit()) return !group().leads() || serves();
  return !group().leads() && replica_.lag().current_at() >= since;
}

// Stamp and context of the log's last record.
Record GroupMember::last_head() const {
  Record last;
  const consensus::Log& entries = group().log();
  if (entries.last() < entries.first()) {
    last.hlc = services_.keyspace.meta().last_stamp();  // its context is applied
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
  record.context = services_.keyspace.meta().applied();
  record.context.merge(last.context);
  record.context.set(log_, index - 1);
  return record;
}

// It settles no further writes, because the followers would have to fetch these first.
std::string GroupMember::probe_record(Index index) {
  Record record = blank_record(index);
  if (serves()) record.context = next_context();
  return encode_own(record);
}

// For an entry that the group appends itself.
std::string GroupMember::encode_own(const Record& record) {
  settler_.proposed(record.context, record.dot.number);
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
    credit().drop_proposals();
    settler_.leadership_lost();
  }
  if (!leads || led_term_ != 0) return;
  led_term_ = group().term();
  last_transaction_ = 0;
  tracks_unsettled_ = false;
  planner_.became_leader(now);
  leads_since_ = now;
  inherited_ = group().log().last() + (group().log().last_term() == led_term_ ? 0 : 1);
}

void GroupMember::consider_read_only(Time now) {
  if (led_term_ == 0 || led_term_ == read_only_term_ || !services_.journal.full() || !is_whole(recovery())) return;
  if (now - leads_since_ < group().election_timeout_max() || replica_.applied() < group().commit()) return;
  read_only_term_ = led_term_;
  mark_undecided_keys(group().log(), {log_, replica_.applied()}, writers_, settler_);
  log_warning("shard " + std::to_string(shard_) + ": the disk is full and nothing commits; serving only reads");
}

// ---- reads at followers

ReadPoint GroupMember::read_point(Time now) {
  CHECK(serves(), "follower reads rule 1: the leader answers as for a read of its own");
  return group().read(last_transaction_, now);
}

// A leader's own unsettled keys stay, until notice_leadership() drops them.
void GroupMember::track_unsettled_keys(bool on) {
  if (group().leads() || led_term_ != 0 || std::exchange(tracks_unsettled_, on) == on) return;
  on ? settler_.begin_following() : settler_.end_following();
  newest_applied_ = services_.clock.last();
  last_applied_transaction_ = applied();
}

void GroupMember::note_settled(Clock clock) {
  if (!tracks_unsettled_ || unsettled().empty()) return;
  retired_writers_.complete(clock);
  settler_.settled(clock, replica_.applied());
}

// ---- the turn

void GroupMember::end_turn(Time now) {
  CHECK(!shared_.is_open(), "groups rule 1: nothing waits to fill a group");
  // What this node writes alone leaves it, in whatever form, once a crash of the process cannot take it any more.
  if (writers_.unwritten()) {
    CHECK(services_.journal.write().ok(), "the journal can be written");
    writers_.written();
  }
  notice_leadership(now);  // before what others have proposed is applied
  history_->drive(now);
  catch_up_->drive(leader(), now);
  if (!is_replaying()) rebuilds_.drive(now);
  history_->plan(rebuilds_.needed(now), now);
  if (tracks_unsettled_ && group().rebuilding()) track_unsettled_keys(false);
  credit().set_recovering(is_replaying() || !is_whole(recovery()) ||
                          (group().leads() && replica_.applied() < inherited_));
  replica_.set_bottleneck(credit().is_bottleneck());
  replica_.end_turn(now);
  notice_leadership(now);
  // A follower fetches while the entries commit.
  if (!group().leads() && !group().rebuilding()) fetch_rows(replica_.applied() + 1);
  replica_.limit_log(options_.log_bytes + large_receipts_.bytes(), now);
  credit().set_log_room(serves() ? replica_.proposal_room(options_.log_bytes) : options_.log_bytes);
  join_writers();
  if (replica_.applied() < inherited_) consider_read_only(now);
  settle_in_time(now);
  anti_entropy_->drive(now);
  // A cut visits all unapplied entries, so a replay makes few.
  if (replica_.lag().entries_to_replay() / 16 <= replica_.applied() - group().log().base()) cut_log();
}

void GroupMember::journal_advanced(Time now) {
  replica_.journal_advanced(now);
  retire_writers(now);
  writers_.spread(leader(), history_->needed(), now);
}

bool GroupMember::fetch_rows(Index first) {
  const auto encoded = [this](Index index) { return group().log().entry(index).record; };
  return fetcher_.prepare(services_.keyspace, {log_, first, group().log().last(), encoded}, ColdRecords::kPostpone);
}

bool GroupMember::join_context(const Clock& context, ColdRecords cold) {
  const bool joined = writers_.join_context(context, cold);
  rejoin_pending();
  return joined;
}

bool GroupMember::apply(Index index, const Entry& entry) {
  // A leader that answers commands must apply each entry as it commits. It has read the rows of most, to evaluate them.
  const bool answers = led_term_ != 0 && (index > inherited_ || led_term_ == read_only_term_);
  const ColdRecords cold = answers ? ColdRecords::kBlock : ColdRecords::kPostpone;
  if (!answers && (!credit().allows(Flow::kReplication) || !fetch_rows(index))) return false;
  if (index > prefetched_) prefetched_ = prefetch_entries(group(), index, services_.keyspace);
  Decoder in(entry.record);
  CHECK(decode_record_into(log_, in, record_), "a record of log R can be read");
  lmdb_store::Keyspace& keyspace = services_.keyspace;
  CHECK(record_.dot.number == index && keyspace.meta().applied()[log_] + 1 == index,
        "join steps 1 and 5: a log has no gap");
  retired_writers_.complete(record_.context);
  if (keyspace.meta().has_newer_rows() && !keyspace.meta().newest().covers(record_.dot)) [[unlikely]] {
    if (!join_context(keyspace.meta().newest(), cold)) return false;  // see WriterLogs::join()
  }
  if (!keyspace.meta().applied().covers(record_.context)) {
    // It was held when the entry was taken, so it can be joined, now that all before the entry is.
    if (!join_context(record_.context, cold)) return false;
    CHECK(keyspace.meta().applied().covers(record_.context), "join step 1: a record's context is applied first");
  }
  if (record_.keys.size() > 1) prefetch_keys(record_, keyspace);
  if (in.remaining() > 0) large_receipts_.note_applied(index, in.rest());
  keyspace.applier().apply(record_, keyspace.meta().has_newer_rows() ? Replay::kYes : Replay::kNo);
  credit().note_applied(answers ? Flow::kClients : Flow::kReplication, entry.record.size(), record_.keys.size());
  observe(record_.hlc);
  writers_.settle(record_.context);
  settler_.committed(index);
  if (tracks_unsettled_) {
    settler_.settled(record_.context, index);
    newest_applied_ = std::max(newest_applied_, record_.hlc);
    if (record_.evaluated) last_applied_transaction_ = index;
  }
  if (record_.retires) {
    if (keyspace.meta().applied()[record_.retires->log] > record_.retires->number)
      rejoin_as_new_member("it has weak writes that the cluster has given up as lost");
    retired_writers_.add(*record_.retires, index);
    settler_.retired(retired_writers_, index);
    keyspace.meta().compact_clocks(retired_writers_);
  }
  if (!pending_.empty()) pending_.applied(record_);
  if (services_.applied) services_.applied(record_);
  record_.free_large_keys(entry.record.size());
  return true;
}

void GroupMember::cut_log() {
  if (large_receipts_.bytes() > 0) {
    // A small log gets a larger share, for the replies that may be held and in transit (ReplyWindow).
    constexpr uint64_t kUndeliveredBytes = 8 << 20;
    const uint64_t limit = std::clamp(kUndeliveredBytes, options_.log_bytes / 2, 2 * options_.log_bytes);
    group().shorten(large_receipts_.drop_oldest(group().log(), limit));
  }
  if (group().log().bytes() <= options_.log_bytes + large_receipts_.bytes()) return;
  history_->trim_raft_log(large_receipts_.bytes());
}

std::unique_ptr<LogHistory> GroupMember::make_history(Time now) {
  return std::make_unique<LogHistory>(
      HistoryServices{shard_, log_, options_.log_bytes, services_.journal, services_.keyspace, replica_, writers_,
                      retired_writers_, services_.to_node, [this] { return others(); }, services_.to_node_sharing},
      options_.history_directory, options_.shards_on_disk, now);
}

// ---- writers' logs
//
// No context of log R names what a retired writer's log has no more: who took the record held all of its context, so
// the log ended no earlier. Only writers' records may have such causes.

// Of log R everything below the entry is held when it is taken.
bool GroupMember::holds_context_of(std::string_view record) {
  Decoder in(record);
  if (!decode_record_head_into(log_, in, record_)) return false;  // flags of a newer version: it stands still
  Clock& context = record_.context;
  if (context.names_only_agreed() && context[log_] != 0) return true;
  context.set(log_, 0);
  if (context.empty() || writers_.held().covers(context) || writers_.held().covers(writers_of(context))) return true;
  writers_.want(context);
  return false;
}

Result<> GroupMember::write(const Record& record) {
  Result<> done = writers_.write(record);
  rejoin_pending();
  return done;
}

// The first join makes the replica whole, so it follows the replay.
void GroupMember::join_writers() {
  if (services_.keyspace.meta().rebuilding() || is_replaying()) return;
  writers_.join();
  rejoin_pending();
}

// What is pending on the keys of records that were joined lies over something else now.
void GroupMember::rejoin_pending() {
  if (!pending_.stale()) return;
  pending_.rejoin([this](absl::FunctionRef<void(const Record&)> join) {
    const consensus::Log& entries = group().log();
    Record pending;
    for (Index index = services_.keyspace.meta().applied()[log_] + 1; index <= entries.last(); ++index) {
      Decoder in(entries.entry(index).record);
      CHECK(decode_record_into(log_, in, pending), "a record of log R can be read");
      retired_writers_.complete(pending.context);
      join(pending);
    }
  });
}

void GroupMember::note_joined(const Record& record) {
  const bool is_own = record.dot.log == writers_.identity().log;
  credit().note_applied(is_own ? Flow::kClients : Flow::kReplication, 0);
  if (is_own) {
    services_.clock.advance_to(record.hlc);
  } else {
    observe(record.hlc);
  }
  if (group().leads()) {
    settler_.joined(record);
    pending_.note_joined(record);
  } else if (tracks_unsettled_) {
    settler_.joined(record);
  }
  if (services_.applied) services_.applied(record);
}

Result<> GroupMember::settle(Time now) {
  if (!unsettled().unproposed()) return {};
  if (shared_.is_open()) append_shared(now);
  return propose(blank_record(next_number()), now);
}

void GroupMember::settle_all(Time now) {
  if (serves()) static_cast<void>(propose(blank_record(next_number()), now));
}

// Whether no majority can soon have the weak writes that this replica holds.
bool GroupMember::majority_lags() const {
  const uint64_t threshold = writers_.backlog_threshold();
  return writers_.backlog_bytes() > threshold && !group().configuration().has_majority([&](PeerId peer) {
    return peer == group().self() || writers_.exchange().lag_bytes(node_of(peer)) <= threshold;
  });
}

// Settles the weak writes that no STRONG command has asked for. It waits until a majority holds them, because the Raft
// log would otherwise wait. Only the slices of a catch-up, which are small, settle at once.
void GroupMember::settle_in_time(Time now) {
  settler_.set_memory(writers_.index_bytes());
  settler_.set_backlog(!unsettled().empty() && serves() && majority_lags());
  if (writers_.pace_catch_up(serves()) && !writers_.has_own_backlog() && settle(now)) return;
  if (!serves()) return;
  settler_.tick(now / consensus::kMillisecond, [&](const Clock& clock) {
    const auto holds = [&](PeerId peer) {
      return peer == group().self() || writers_.held_by(node_of(peer)).covers(writers_of(clock));
    };
    if (!group().configuration().has_majority(holds)) return false;
    Record record = blank_record(next_number());
    record.context = next_context();
    record.context.merge(clock);
    return propose(record, now).ok();
  });
}

// Of the other nodes that hold the shard, or are to.
std::vector<std::string> GroupMember::others() const {
  std::vector<std::string> nodes;
  const std::string_view own = node_of(group().self());
  for (const consensus::Member& member : group().configuration().members()) {
    if (member.node != own && !std::ranges::contains(nodes, member.node)) nodes.push_back(member.node);
  }
  return nodes;
}

Result<> GroupMember::receive_writers(std::string_view node, std::span<const std::string_view> words, Time now) {
  const Result<bool> taken = writers_.receive(node, words, node == leader());
  if (!taken) return taken.error();
  if (!*taken) return {};
  join_writers();
  group().gate_opened(now);
  return {};
}

// A new leader's first record settles all that it has applied, and commits only when a majority holds that.
bool GroupMember::ready_to_lead(consensus::PeerId peer) const {
  if (peer == group().self() && services_.keyspace.damage().needs_salvage()) return false;  // it would hand over again
  if (peer != group().self() && is_last_resort(node_of(peer))) return false;
  const bool lags =
      replica_.lag().is_long() || (replica_.applied() < group().commit() && !credit().allows(Flow::kReplication));
  if (peer == group().self() ? lags : replica_.is_warming_up(peer)) return false;
  return !(peer == group().self() ? writers_.exchange().has_own_backlog()
                                  : writers_.exchange().has_backlog(node_of(peer)));
}

bool GroupMember::should_yield() const {
  const auto could_take_over = [this](const Member& voter) {
    return voter.id != group().self() && services_.to_node(voter.node) != nullptr &&
           !writers_.exchange().has_backlog(voter.node);
  };
  return writers_.exchange().has_own_backlog() && !is_mutant(ElectionMutant::kNeverYields) &&
         std::ranges::any_of(group().configuration().voters(), could_take_over);
}

bool GroupMember::is_warming_up() const {
  return is_replaying() || replica_.lag().is_long() || credit().was_low() ||
         services_.keyspace.rows().store().cache().is_preloading();
}

void GroupMember::retire_writers(Time now) {
  if (!serves() || group().configuration().joint() || unsettled().is_backlog()) return;
  const std::optional<Dot> end = writers_.find_end(now);
  if (!end) return;
  if (!retired_writers_.contains(kFoldedLog)) {
    Record enables_folding = blank_record(next_number());
    enables_folding.retires = Dot{kFoldedLog, 0};
    if (!propose(enables_folding, now)) return;
  }
  Record record = blank_record(next_number());
  record.retires = end;
  if (propose(record, now))
    log_info("shard " + std::to_string(shard_) + ": removing the vector clock entry of a restarted or removed node");
}

// ---- rebuilding

RebuildDriver::Services GroupMember::rebuild_services() {
  return {.keyspace = services_.keyspace,
          .replica = replica_,
          .writers = writers_,
          .retired = retired_writers_,
          .history = *history_,
          .is_catching_up = [this] { return catch_up_->is_active(); },
          .to_node = services_.to_node,
          .leader = [this] { return leader(); },
          .whole = [this] { return is_whole(recovery()); },
          .store = [this] { return services_.store(rebuilt_state()); },
          .old_state = services_.old_state};
}

Time GroupMember::next_deadline() const {
  if (writers_.has_more_to_join() || replica_.has_more_to_apply()) return 0;
  return rebuilds_.next_deadline(catch_up_->next_deadline(group().next_deadline()));
}

// ---- members

void GroupMember::force_sole_voter(const std::string& node, Time now) {
  if (!group().rebuilding() && replica_.make_room()) group().force_sole_voter(node, now);
}

void GroupMember::mend_membership(const cluster::ShardPlacement& placement, cluster::MembershipPlanner::DiskOf disk_of,
                                  Time now) {
  if (!serves()) return;
  for (const auto& [target, replaced] : cluster::MembershipPlanner::plan(group().configuration(), placement, disk_of)) {
    const std::string prefix = "shard " + std::to_string(shard_) + ": ";
    if (!replaced.empty()) log_info(prefix + replaced + " came back without its data, it is replaced");
    // What cannot be done now is tried again later.
    if (group().change_members(target, now)) return log_info(prefix + "its replicas change");
  }
}

void GroupMember::prefer_leader(std::string_view node, Time now) {
  if (!serves() || node == leader() || !planner_.may_hand_over(now) || anti_entropy_->repairing()) return;
  for (const Member& member : group().configuration().voters()) {
    if (member.node != node) continue;
    const consensus::Progress* const progress = group().progress(member.id);
    const bool able = progress != nullptr && progress->state() == consensus::Progress::State::kReplicate &&
                      progress->match() >= group().commit();
    if (!able || lossy_voters_.contains(member.id) || !ready_to_lead(member.id)) return;
    planner_.hand_over_tried(now);
    if (group().transfer(member.id, now))
      log_info("shard " + std::to_string(shard_) + ": back to its leader " + member.node);
  }
}

void GroupMember::avoid_lossy_links(cluster::LossyVoters::QualityOf quality_of, Time now) {
  lossy_voters_.update(group().configuration(), quality_of, now);
  const PeerId successor = serves() ? lossy_voters_.next_successor(group().self(), now) : consensus::kNoPeer;
  if (successor == consensus::kNoPeer || !transfer(node_of(successor), now)) return;
  log_warning("shard " + std::to_string(shard_) + ": this node's links lose packets; handing over to " +
              std::string(node_of(successor)));
}

void GroupMember::set_last_resorts(const std::vector<std::string>& nodes) {
  last_resorts_ = nodes;
  replica_.set_last_resort(is_last_resort(node_of(group().self())));
}

Result<> GroupMember::transfer(std::string_view node, Time now, consensus::Group::Handover handover) {
  if (!serves()) return Error{ErrorCode::kInvalid, "this node does not lead the shard"};
  if (handover == consensus::Group::Handover::kOptional && is_last_resort(node))
    return Error{ErrorCode::kInvalid,
                 "that node leads only if no other can: it has replica-priority 0, or its clock is wrong"};
  if (writers_.exchange().has_backlog(node))
    return Error{ErrorCode::kInvalid, "that node's backlog of writes is still spreading"};
  for (const Member& member : group().configuration().voters()) {
    if (member.node == node) return group().transfer(member.id, now, handover);
  }
  return Error{ErrorCode::kNotFound, "no voter of the shard is on that node"};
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

uint64_t GroupMember::memory_bytes() const {
  return pending_.memory_bytes() + unsettled().memory_bytes() + writers_.own_writes().memory_bytes() +
         catch_up_->memory_bytes();
}

void GroupMember::describe(ShardStatus& status, Time now) const {
  replica_.describe(status, now - group().election_timeout_max());
  status.leader = leader();
  status.last_leader = last_leader_;
  status.serves = serves();
  status.repair = anti_entropy_->counters();
  status.backlog_bytes = writers_.backlog_bytes();
  status.catch_up = catch_up_->progress();
  status.history_bytes = history_->files().bytes();
  for (const auto& [id, log] : writers_.logs().logs()) status.writer_log_bytes += log.memory_bytes();
  rebuilds_.describe(status, now);
  for (const Dot& end : services_.keyspace.meta().applied()) {
    if (end.log.agreed()) continue;
    const bool own = end.log == writers_.identity().log;
    status.writers.push_back({end.log,
                              std::string(own ? node_of(group().self()) : writers_.exchange().node_of(end.log)),
                              end.number, retired_writers_.contains(end.log)});
  }
}

}  // namespace capstan
