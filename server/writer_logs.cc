#include "server/writer_logs.h"

#include <algorithm>

#include "base/bytes.h"
#include "base/check.h"
#include "server/words.h"

namespace capstan {

using lmdb_store::Position;

namespace {

constexpr std::string_view kRecords = "records";
constexpr std::string_view kHolds = "holds";
constexpr std::string_view kCut = "cut";

constexpr consensus::Time kLookInterval = 100 * consensus::kMillisecond;
// Of the journal's room, what is left for log R (replica.cc).
constexpr uint64_t kSpareRoom = 128 * 1024;
constexpr uint64_t kMessageBytes = 1 << 20;            // of records that are sent together, if it is not one alone
constexpr uint64_t kPushedBytes = uint64_t{16} << 20;  // that somebody has not said to hold: more is sent on demand
// So many times as much is kept while somebody is rebuilt, and may be written that the others do not take.
constexpr uint64_t kPatience = 4;
constexpr uint64_t kMostLogs = 8;

Error malformed() { return {ErrorCode::kInvalid, "a malformed message about writers' logs"}; }

// Of a clock that names log R, too.
Clock writers_of(const Clock& clock) {
  Clock writers;
  for (const Dot& end : clock) {
    if (!end.log.agreed()) writers.set(end.log, end.number);
  }
  return writers;
}

}  // namespace

// ---- a start

Result<> WriterRecovery::replay(uint8_t type, Position position, std::string_view payload) {
  const auto corrupt = [&](std::string_view what) {
    return Error{ErrorCode::kCorrupt, "journal position " + std::to_string(position) + ": " + std::string(what)};
  };
  Decoder in(payload);
  const LogId log{in.u64()};
  if (type == kWriterEntry) {
    identity_ = {log, std::string(in.bytes())};
    if (!in.done() || log.agreed()) return corrupt("a malformed identity of a writer");
    return {};
  }
  if (type == kWriterBaseEntry) {
    const Dot base{log, in.varint()};
    if (!in.done() || log.agreed()) return corrupt("a malformed base of a writer's log");
    if (applied_.covers(base)) {
      logs_.skip_to(Clock{base});
    } else {
      cut_short_.insert(log);
    }
    return {};
  }
  if (type == kWriterRecordEntry) return take(log, in.rest(), position) ? Result<>() : corrupt("a malformed record");
  const uint64_t first = in.varint();
  if (!in.ok() || log.agreed() || first == 0) return corrupt("malformed records of a writer");
  if (!applied_.covers({log, first - 1})) {
    // All of it was replayed. Else it came with a rebuild that was not stored.
    if (logs_.last()[log] + 1 < first) cut_short_.insert(log);
    return {};
  }
  logs_.restart({log, first - 1});
  gaps_.erase(log);
  std::erase_if(kept_, [log](const KeptRecord& kept) { return kept.dot.log == log; });
  while (in.remaining() > 0) {
    if (!take(log, in.bytes(), position)) return corrupt("malformed records of a writer");
  }
  return {};
}

bool WriterRecovery::take(LogId log, std::string_view bytes, Position position) {
  Decoder in(bytes);
  Record record;
  if (log.agreed() || !decode_record_into(log, in, record)) return false;
  const Dot dot = record.dot;
  if (logs_.last()[log] == 0 && dot.number <= applied_[log] + 1) logs_.skip_to(Clock{{log, dot.number - 1}});
  // A rebuild that was not stored may have said more than what came after it.
  if (logs_.last().covers(dot)) return true;
  if (dot.number != logs_.last()[log] + 1) {
    gaps_.insert(log);
    return true;
  }
  logs_.add(dot, bytes);
  kept_.push_back({dot, position});
  if (log == identity_.log) own_context_ = record.context;
  return true;
}

Result<> WriterRecovery::end() const {
  if (std::includes(cut_short_.begin(), cut_short_.end(), gaps_.begin(), gaps_.end())) return {};
  return Error{ErrorCode::kCorrupt, "the journal lacks records of a writer"};
}

WriterLogs::WriterLogs(ShardId shard, Services services, Options options, WriterRecovery recovery, uint64_t seed)
    : shard_(shard),
      services_(std::move(services)),
      options_(std::move(options)),
      random_(seed),
      identity_(std::move(recovery.identity_)),
      logs_(std::move(recovery.logs_)),
      kept_(std::move(recovery.kept_)),
      repeats_(services_.journal, options_.pinned_bytes) {
  logs_.skip_to(writers_of(services_.keyspace.applied()));
  // "No journal begins above settled."
  for (const auto& [log, records] : logs_.logs()) settled_.set(log, records.base);
  if (recovery.forgotten_) {
    identity_ = {};
    // Before the next start could take it for its own again. A full disk may prevent that, and then most likely nothing
    // is lost: what a process had not written whole when it was killed has not left it.
    if (journal_identity()) CHECK(services_.journal.write().ok(), "the journal can be written");
  }
  // What was written last may be lost, and others may have it: those numbers are taken.
  const bool goes_on = identity_.boot == options_.boot || identity_.boot == WriterIdentity::kAnyBoot;
  if (!goes_on || services_.retired.contains(identity_.log)) identity_ = {};
  named_ = identity_.boot == options_.boot;
  written_ = pushed_ = logs_.last()[identity_.log];
  begun_ = services_.journal.end();
  void_ends_ = std::move(recovery.cut_short_);
  deny_void_ends();
}

// Once the state covers what such a log had been said to go on behind, a start would take for the log's what followed.
void WriterLogs::deny_void_ends() {
  std::erase_if(void_ends_, [this](LogId id) {
    static const RecordLogs::Log kNothing;
    const auto found = logs_.logs().find(id);
    const RecordLogs::Log& log = found != logs_.logs().end() ? found->second : kNothing;
    const bool room = make_room(cost_again(log, log.base + 1));
    if (room) write_again(id, log, log.base + 1);
    return room;
  });
}

// ---- what this node writes

Dot WriterLogs::next() {
  if (identity_.log == LogId{}) {
    identity_ = {LogId{std::max<uint64_t>(random_.next() & ~LogId::kAgreedBit, 1)}, options_.boot};
  }
  return {identity_.log, logs_.last()[identity_.log] + 1};
}

Result<> WriterLogs::write(const Record& record) {
  CHECK(record.dot == next() && may_write());
  std::string bytes;
  Encoder out(bytes);
  encode_record(record, services_.retired.shorten(record.context), out);
  if (bytes.size() > options_.record_bytes) {
    return Error{ErrorCode::kInvalid, "ERR the command changes more at once than replicas can be sent: " +
                                          std::to_string(options_.record_bytes) + " bytes"};
  }
  if (logs_.bytes() > kMostLogs * options_.log_bytes) {
    return Error{ErrorCode::kInvalid, "OVERLOADED too much was written here that the other nodes do not have"};
  }
  if (Result<> done = journal(record.dot, bytes); !done) return done;
  join();
  return {};
}

bool WriterLogs::make_room(size_t bytes) {
  lmdb_store::Journal& journal = services_.journal;
  const uint64_t needed = journal.promised() + journal.entry_cost(bytes + sizeof(LogId)) + kSpareRoom;
  return journal.room() >= needed || journal.reserve(needed).ok();
}

Result<> WriterLogs::journal(const Dot& dot, std::string_view record) {
  lmdb_store::Journal& journal = services_.journal;
  if (!make_room(record.size())) return Error{ErrorCode::kFull, "no room in the journal"};
  if (dot.log == identity_.log && !named_) {
    // What it goes on with after a clean stop must not pass for clean again. So the turn waits for the disk, once.
    const std::string before = std::exchange(identity_.boot, options_.boot);
    const bool goes_on = before == WriterIdentity::kAnyBoot;
    if (Result<> done = journal_identity(); !done) {
      identity_.boot = before;
      return done;
    }
    if (goes_on && !(journal.write().ok() && journal.sync().ok())) return journal.failure();
    named_ = true;
  }
  Encoder out(journal.begin_entry(kWriterRecordEntry, shard_));
  out.u64(dot.log.value);
  out.raw(record);
  const Result<Position> position = journal.end_entry();
  if (!position) return position.error();
  logs_.add(dot, record);
  kept_.push_back({dot, *position});
  return {};
}

Result<> WriterLogs::journal_identity() {
  Encoder out(services_.journal.begin_entry(kWriterEntry, shard_));
  out.u64(identity_.log.value);
  out.bytes(identity_.boot);
  if (Result<Position> position = services_.journal.end_entry(); !position) return position.error();
  return {};
}

// ---- for log R

void WriterLogs::join() { logs_.join(services_.keyspace, services_.retired, services_.joined); }

// The record is applied, so its context is.
void WriterLogs::settle(const Clock& context) {
  for (const Dot& end : context) {
    if (!end.log.agreed() && !settled_.covers(end)) settled_.set(end.log, end.number);
  }
  while (!kept_.empty() && settled_.covers(kept_.front().dot)) kept_.pop_front();
}

void WriterLogs::want(const Clock& context) {
  wanted_ = true;
  // It has not come to its end, whatever this node has promised to a leader that is lost.
  for (const Dot& end : context) {
    if (is_void(end)) promises_.erase(end.log);
  }
}

// The journal has them before the state is stored that contains them: else nobody could get them from here.
bool WriterLogs::adopt(const RecordLogs& rebuilt) {
  lmdb_store::Journal& journal_of_all = services_.journal;
  // Records behind a base that a start does not find would be a gap.
  if (!adopting_) adopting_ = journal_of_all.end();
  for (const auto& [id, log] : rebuilt.logs()) {
    if (id.agreed()) continue;
    const Dot base{id, log.base};
    if (!held().covers(base)) {
      if (!make_room(0)) return false;
      Encoder out(journal_of_all.begin_entry(kWriterBaseEntry, shard_));
      out.u64(id.value);
      out.varint(base.number);
      if (!journal_of_all.end_entry()) return false;
      logs_.skip_to(Clock{base});
    }
    if (!settled_.covers(base)) settled_.set(id, base.number);
    for (uint64_t next = held()[id] + 1; next <= log.last(); ++next) {
      if (!journal({id, next}, log.at(next))) return false;
    }
  }
  if (!journal_of_all.write().ok() || !journal_of_all.sync().ok()) return false;
  adopting_.reset();
  return true;
}

void WriterLogs::repeat_unsettled() {
  lmdb_store::Journal& journal = services_.journal;
  if (const std::optional<Position> begin = repeats_.take_durable()) {
    for (KeptRecord& kept : kept_) kept.position = std::max(kept.position, *begin);
  }
  if (kept_.empty() || !repeats_.due(kept_.front().position)) return;
  uint64_t cost = 0;
  for (const auto& [id, log] : logs_.logs()) cost += cost_again(log, settled_[id] + 1);
  if (!repeats_.admits(kept_.front().position, cost, kSpareRoom)) return;
  const Position begin = journal.end();
  for (const auto& [id, log] : logs_.logs()) {
    if (settled_[id] < log.last()) write_again(id, log, settled_[id] + 1);
  }
  repeats_.wrote(begin);
}

uint64_t WriterLogs::cost_again(const RecordLogs::Log& log, uint64_t first) const {
  uint64_t cost = 0;
  for (uint64_t number = first; number <= log.last(); ++number) {
    cost += services_.journal.entry_cost(sizeof(LogId) + log.at(number).size());
  }
  return cost;
}

void WriterLogs::write_again(LogId id, const RecordLogs::Log& log, uint64_t first) {
  Encoder out(services_.journal.begin_entry(kWriterRecordsEntry, shard_));
  out.u64(id.value);
  out.varint(first);
  for (uint64_t number = first; number <= log.last(); ++number) out.bytes(log.at(number));
  CHECK(services_.journal.end_entry().ok(), "the journal had room");
}

Position WriterLogs::flushable_position() const {
  return std::min(adopting_.value_or(UINT64_MAX), kept_.empty() ? UINT64_MAX : kept_.front().position);
}

// ---- other nodes

void WriterLogs::begin(MessageWriter& message, std::string_view kind) const {
  message.word(kWritersMessage);
  message.word(kWritersVersion);
  message.number(shard_);
  message.word(kind);
}

void WriterLogs::send_records(resp::OutputBuffer& out, const Run& run, Asked asked) const {
  MessageWriter message(out);
  begin(message, kRecords);
  message.number(static_cast<unsigned>(asked));
  message.number(run.log.value);
  message.number(run.first);
  for (uint64_t number = run.first; number <= run.last; ++number) message.word(logs_.logs().at(run.log).at(number));
}

// As much of it as goes into a message.
WriterLogs::Run WriterLogs::fitting(LogId log, uint64_t from, uint64_t to) const {
  const RecordLogs::Log& records = logs_.logs().at(log);
  Run run{log, from, from, records.at(from).size()};
  while (run.last < to && run.bytes + records.at(run.last + 1).size() <= kMessageBytes) {
    run.bytes += records.at(++run.last).size();
  }
  return run;
}

// Its own new records, in the order of their numbers, to everybody at once.
void WriterLogs::push() {
  const uint64_t last = logs_.last()[identity_.log];
  while (pushed_ < last) {
    const Run run = fitting(identity_.log, pushed_ + 1, last);
    pushed_ = run.last;
    pushed_bytes_ += run.bytes;
    for (const std::string& node : others_) {
      const auto peer = peers_.find(node);
      const bool lags = peer != peers_.end() && pushed_bytes_ - peer->second.bytes > kPushedBytes;
      resp::OutputBuffer* const out = lags ? nullptr : services_.to_node(node);
      if (out != nullptr) send_records(*out, run, Asked::kNo);
    }
  }
}

void WriterLogs::announce(std::string_view node, bool at_once) {
  resp::OutputBuffer* const out = services_.to_node(node);
  if (out == nullptr) return;
  MessageWriter message(*out);
  begin(message, kHolds);
  message.number(identity_.log.value);
  const auto got = got_.find(node);
  message.number(got != got_.end() ? 1 : 0);
  if (got != got_.end()) got_.erase(got);
  message.number(at_once ? 1 : 0);
  message.value(held());
}

void WriterLogs::peer_connected(std::string_view node) {
  peers_[std::string(node)] = {};
  hurry_.emplace_back(node);
  // It may not have noticed the connection yet, and forgets what it was told before.
  announced_.reset();
}

uint64_t WriterLogs::read_records(LogId log, uint64_t first, uint64_t max_bytes,
                                  absl::FunctionRef<void(std::string_view)> visit) {
  const auto found = logs_.logs().find(log);
  if (found == logs_.logs().end() || first <= found->second.base) return 0;
  uint64_t next = first;
  for (uint64_t bytes = 0; next <= found->second.last() && bytes < max_bytes; ++next) {
    bytes += found->second.at(next).size();
    visit(found->second.at(next));
  }
  return next - first;
}

Clock WriterLogs::held_by(std::string_view node) const {
  const auto peer = peers_.find(node);
  return peer == peers_.end() ? Clock() : peer->second.holds;
}

void WriterLogs::spread(std::string_view leader, const std::optional<Clock>& needed, Time now) {
  const bool looks = now >= next_look_;
  if (looks) others_ = services_.others();
  push();
  if (wanted_ && !leader.empty() && now >= next_want_) {
    wanted_ = false;
    announce(leader, true);
    next_want_ = now + kLookInterval / 10;
  }
  for (const std::string& node : std::exchange(hurry_, {})) announce(node, true);
  if (!looks) return;
  next_look_ = now + kLookInterval;
  older_ = std::exchange(recent_, held());
  for (auto promise = promises_.begin(); promise != promises_.end();) {
    promise = --promise->second.looks == 0 ? promises_.erase(promise) : std::next(promise);
  }
  deny_void_ends();
  repeat_unsettled();
  forget_old(needed);
  const bool behind =
      std::any_of(peers_.begin(), peers_.end(), [this](const auto& peer) { return !held().covers(peer.second.holds); });
  if (!behind && got_.empty() && announced_ == held() && announced_writer_ == identity_.log) return;
  announced_ = held();
  announced_writer_ = identity_.log;
  for (const std::string& node : others_) announce(node, false);
  got_.clear();
}

// What is applied and settled, and held by all, is not needed any more; nor, if there is too much of it, by those who
// lack it: they are rebuilt.
void WriterLogs::forget_old(const std::optional<Clock>& needed) {
  Clock here = settled_;
  here.intersect(services_.keyspace.applied());
  Clock everywhere = here;
  for (const std::string& node : others_) everywhere.intersect(held_by(node));
  if (needed) everywhere.intersect(*needed);
  for (const Dot& end : everywhere) logs_.cut(end);
  const uint64_t most = (needed ? kPatience : 1) * options_.log_bytes;
  if (logs_.bytes() <= most) return;
  for (const Dot& end : here) {
    const uint64_t base = logs_.logs().at(end.log).base;
    if (base < end.number) logs_.cut({end.log, base + (end.number - base + 1) / 2});  // the older half
  }
}

Result<bool> WriterLogs::receive(std::string_view node, std::span<const std::string_view> words, bool from_leader) {
  WordReader in(words.subspan(3));
  const std::string_view kind = in.next();
  if (kind == kRecords) return take_records(node, in);
  if (kind == kHolds) return take_holds(node, in);
  if (kind == kCut) {
    Clock cut = in.value<Clock>();
    if (!in.ok()) return malformed();
    if (from_leader) cut_ = std::move(cut);
    return false;
  }
  return take_end_message(node, kind, in);
}

Result<bool> WriterLogs::take_records(std::string_view node, WordReader& in) {
  const auto asked = in.number<unsigned>();
  const LogId log{in.number<uint64_t>()};
  Dot dot{log, in.number<uint64_t>()};
  const std::span<const std::string_view> records = in.rest();
  if (!in.ok() || asked > static_cast<unsigned>(Asked::kMore) || log.agreed() || log == LogId{} || dot.number == 0) {
    return malformed();
  }
  bool taken = false;
  for (const std::string_view bytes : records) {
    Decoder record_in(bytes);
    if (!decode_record_into(log, record_in, record_) || !record_in.done() || record_.dot != dot) return malformed();
    if (!held().covers(dot)) {
      // Behind a gap, or without room, it is as good as lost on its way.
      if (dot.number != held()[log] + 1 || is_void(dot) || !journal(dot, bytes)) break;
      taken = true;
    }
    ++dot.number;
  }
  if (asked != static_cast<unsigned>(Asked::kNo)) got_.emplace(node);
  if (taken && asked == static_cast<unsigned>(Asked::kMore)) hurry_.emplace_back(node);
  return taken;
}

Result<bool> WriterLogs::take_holds(std::string_view node, WordReader& in) {
  const LogId writer{in.number<uint64_t>()};
  const bool got = in.number<unsigned>() != 0;
  const bool at_once = in.number<unsigned>() != 0;
  Clock holds = in.value<Clock>();
  if (!in.ok() || writer.agreed() || writers_of(holds) != holds) return malformed();
  Peer& peer = peers_[std::string(node)];
  peer.awaits_got = (peer.awaits_got && !got) || send_missing(node, holds, at_once ? held() : older_);
  if (holds[identity_.log] >= peer.number) {
    peer.number = pushed_;
    peer.bytes = pushed_bytes_;
  }
  peer.holds = std::move(holds);
  peer.writer = writer;
  peer.heard = true;
  return false;
}

// False: nothing of it is on its way now.
bool WriterLogs::send_missing(std::string_view node, const Clock& holds, const Clock& most) const {
  resp::OutputBuffer* const out = services_.to_node(node);
  if (out == nullptr) return false;
  Clock cut;
  std::vector<Run> runs;
  uint64_t bytes = 0;
  bool more = false;
  for (const auto& [id, log] : logs_.logs()) {
    const uint64_t from = holds[id] + 1;
    const uint64_t to = std::min(most[id], log.last());
    if (from > to) continue;
    if (from <= log.base) {
      cut.set(id, log.base);
    } else if (bytes > kPushedBytes) {
      more = true;
    } else {
      runs.push_back(fitting(id, from, to));
      more |= runs.back().last < to;
      bytes += runs.back().bytes;
    }
  }
  for (const Run& run : runs) {
    const bool last = &run == &runs.back();
    send_records(*out, run, !last ? Asked::kNo : more ? Asked::kMore : Asked::kYes);
  }
  if (cut.empty()) return !runs.empty();
  MessageWriter message(*out);
  begin(message, kCut);
  message.value(cut);
  return !runs.empty();
}

std::string_view WriterLogs::node_of(LogId writer) const {
  const auto peer =
      std::find_if(peers_.begin(), peers_.end(), [&](const auto& p) { return p.second.writer == writer; });
  return peer == peers_.end() ? std::string_view() : std::string_view(peer->first);
}

}  // namespace capstan
