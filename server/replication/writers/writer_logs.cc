#include "server/replication/writers/writer_logs.h"

#include <algorithm>

#include "base/bytes.h"
#include "base/check.h"
#include "quorum/model/contribution_folding.h"

namespace capstan {

using lmdb_store::Position;

namespace {

constexpr consensus::Time kLookInterval = 100 * consensus::kMillisecond;

// Both limits are a shard's share of the node's, so the slices of all shards together keep a turn short. Clients may
// have to wait until a slice is flushed, so it is a small part of the dirty memory.
uint64_t slice_bytes_for(uint64_t log_bytes, uint64_t dirty_limit) {
  const uint64_t share = std::min(log_bytes / 64, dirty_limit / 32);
  return std::min(log_bytes / 8 + 1, std::clamp(share, LogExchange::kMessageBytes / 8, LogExchange::kMessageBytes));
}

uint64_t push_window_for(uint64_t log_bytes) { return std::max(log_bytes / 4, LogExchange::kMessageBytes); }

}  // namespace

Clock writers_of(Clock clock) {
  if (clock.agreed() == 0) return clock;
  for (const Dot& end : clock.without_retired()) {
    if (end.log.agreed()) clock.set(end.log, 0);
  }
  return clock;
}

// ---- a start

WriterLogs::WriterLogs(ShardId shard, Services services, Options options, WriterRecovery recovery, uint64_t seed)
    : shard_(shard),
      services_(std::move(services)),
      options_(options),
      slice_bytes_(slice_bytes_for(options.log_bytes, services_.keyspace.memory().dirty_limit())),
      random_(seed),
      previous_log_(recovery.identity_.log),
      logs_(std::move(recovery.logs_)),
      relocator_(shard, services_.journal, logs_, options.pinned_bytes),
      begun_(services_.journal.end()),
      void_ends_(std::move(recovery.cut_short_)),
      sender_(shard, logs_, services_.to_node, services_.to_node_urgently, services_.to_node_sharing),
      exchange_(*this, services_.retired, sender_, slice_bytes_),
      retirement_(*this, services_.retired, exchange_, sender_, random_.next()) {
  logs_.set_source({&services_.journal, shard_});
  logs_.skip_to(writers_of(services_.keyspace.meta().applied()));
  // "No journal begins above settled."
  for (const Dot& end : held()) settled_.set(end.log, logs_.base(end.log));
  note_settled();
  deny_void_ends();
}

// Once the state covers what such a log had been said to go on behind, a start would take for the log's what followed.
void WriterLogs::deny_void_ends() {
  std::erase_if(void_ends_, [this](LogId id) { return relocator_.copy_now(id); });
}

// ---- what this node writes

Dot WriterLogs::next() {
  if (identity_.log == LogId{}) identity_.log = LogId{1 + random_.next() % (kFoldedLog.value - 1)};
  return {identity_.log, logs_.last()[identity_.log] + 1};
}

uint64_t WriterLogs::bytes_above(const Dot& dot) const {
  const auto log = logs_.logs().find(dot.log);
  return log == logs_.logs().end() ? 0 : log->second.bytes_above(dot.number);
}

Result<> WriterLogs::write(const Record& record) {
  CHECK(record.dot == next() && may_write());
  if (backlog_bytes_ >= backlog_limit_) {
    return Error{ErrorCode::kInvalid, "OVERLOADED writes that no majority has confirmed have reached backlog-limit"};
  }
  const RecordEncoder::Encoded encoded = encoder_.encode(record, services_.retired.shorten(record.context));
  if (encoded.bytes.size() > options_.record_bytes) {
    return Error{ErrorCode::kInvalid, "ERR the command changes more at once than replicas can be sent: " +
                                          std::to_string(options_.record_bytes) + " bytes"};
  }
  if (Result<> done = journal(record.dot, encoded.bytes, encoded.shared()); !done) return done;
  own_writes_.add(record, record.dot.number);
  // It was evaluated on the applied state, so its causes are there, and it need not be decoded again.
  lmdb_store::Keyspace& keyspace = services_.keyspace;
  CHECK(keyspace.meta().applied()[record.dot.log] + 1 == record.dot.number, "join steps 1 and 5: a log has no gap");
  keyspace.applier().apply(record, keyspace.meta().has_newer_rows() ? Replay::kYes : Replay::kNo);
  services_.joined(record);
  return {};
}

Result<> WriterLogs::journal(const Dot& dot, std::string_view record, const SharedBytes* shared) {
  lmdb_store::Journal& journal = services_.journal;
  if (!reserve_writers_entry(journal, record.size(), dot.log == identity_.log))
    return Error{ErrorCode::kFull, "no room in the journal"};
  // Records of its previous log that come back from other nodes say nothing of this node's log R
  // (WriterRecovery::agreed).
  if ((dot.log == identity_.log && !named_) || dot.log == previous_log_) {
    if (Result<> done = journal_identity(); !done) return done;
    named_ = dot.log == identity_.log;
    previous_log_ = {};
  }
  Encoder out(journal.begin_entry(kWriterRecordEntry, shard_));
  out.u64(dot.log.value);
  const Result<Position> position = journal.end_entry(record);
  if (!position) return position.error();
  logs_.add(dot, record, *position, shared);
  backlog_bytes_ += RecordLog::kEntryOverhead + record.size();
  return {};
}

Result<> WriterLogs::journal_identity() {
  Encoder out(services_.journal.begin_entry(kWriterEntry, shard_));
  out.u64(identity_.log.value);
  out.bytes("");  // no boot identity: no start continues this log
  if (Result<Position> position = services_.journal.end_entry(); !position) return position.error();
  return {};
}

// ---- for log R

void WriterLogs::join() {
  if (services_.retired.last_index() != exchange_.known_retirement()) forget_retired();
  // The change feed continues from exactly the state of the stored rows, so a replay passes through it.
  if (services_.keyspace.meta().has_newer_rows()) {
    more_to_join_ = false;
    postponed_ = !join_context(services_.keyspace.meta().newest(), ColdRecords::kPostpone);
    if (services_.keyspace.meta().has_newer_rows()) return;
  }
  const bool all = phase_ == Phase::kStarting;
  const uint64_t slice = (more_to_join_ || postponed_) && paused_until_ ? 0 : slice_bytes_;
  // Under steady writes, some record may always be waiting for its rows.
  if (phase_ != Phase::kServing && !serves_from_) serves_from_ = held();
  const RecordLogs::Progress joined =
      logs_.join_up_to(serves_from_ ? *serves_from_ : held(), all ? UINT64_MAX : slice + received_bytes_,
                       ColdRecords::kPostpone, services_.keyspace, services_.retired, services_.joined);
  more_to_join_ = joined.at_limit;
  postponed_ = joined.postponed;
  const uint64_t live_bytes = std::min(joined.bytes, received_bytes_);
  received_bytes_ = postponed_ ? received_bytes_ - live_bytes : 0;
  if (more_to_join_) fetched_bytes_ += slice;
  if (postponed_) fetched_bytes_ += joined.bytes - live_bytes;
  if (more_to_join_ || postponed_ || !serves_from_) return;
  phase_ = Phase::kServing;
  more_to_join_ = std::exchange(serves_from_, std::nullopt) != held();
}

// The replica takes no further records until flushes let it apply some.
bool WriterLogs::is_full() const {
  return !services_.keyspace.credit().allows(lmdb_store::Flow::kReplication) &&
         logs_.bytes_above(applied()) > std::min(64 * slice_bytes_, 4 * options_.log_bytes);
}

bool WriterLogs::join_context(const Clock& context, ColdRecords cold) {
  return !logs_.join_up_to(context, UINT64_MAX, cold, services_.keyspace, services_.retired, services_.joined)
              .postponed;
}

void WriterLogs::forget_retired() {
  exchange_.set_known_retirement(services_.retired.last_index());
  logs_.forget_retired(services_.retired);
  services_.retired.complete(settled_, exchange_.known_retirement());
  note_settled();
}

// The record is applied, so its context is.
void WriterLogs::settle(const Clock& context) {
  if (context.names_only_agreed()) return;
  bool moved = false;
  for (const Dot& end : context.ahead_of(settled_)) {
    if (end.log.agreed()) continue;
    settled_.set(end.log, end.number);
    moved = true;
  }
  if (!moved) return;
  const uint64_t bytes_before = backlog_bytes_;
  note_settled();
  settling_rate_.add(bytes_before - std::min(bytes_before, backlog_bytes_));
}

void WriterLogs::note_settled() {
  own_writes_.settle(settled_[identity_.log]);
  logs_.seal_settled(settled_);
  backlog_bytes_ = logs_.bytes_above(settled_);
}

bool WriterLogs::pace_catch_up(bool leads) {
  // A replica outside the majority gets a moment, too, before it falls behind the retained records and needs a rebuild.
  constexpr uint64_t kLooksForLaggard = 3;
  const auto lags = [this](const std::string& node) {
    const Clock holds = held_by(node);
    return paused_looks_ < kLooksForLaggard && services_.to_node(node) != nullptr && logs_.has_all_above(holds) &&
           logs_.bytes_above(holds) > backlog_bytes_ + options_.log_bytes / 2;
  };
  const bool spread_enough = paused_until_ && settled_.covers(*paused_until_) &&
                             std::none_of(exchange_.others().begin(), exchange_.others().end(), lags);
  if (!leads || spread_enough) paused_until_.reset();
  if (!leads) fetched_bytes_ = 0;
  if (paused_until_ || fetched_bytes_ <= slice_bytes_) return false;
  fetched_bytes_ = paused_looks_ = 0;
  paused_until_ = writers_of(services_.keyspace.meta().applied());
  return true;
}

void WriterLogs::want(const Clock& context) {
  exchange_.request_from_leader();
  retirement_.release_promises(context);
}

// The journal has them before the state is stored that contains them: else nobody could get them from here.
bool WriterLogs::adopt(const RecordLogs& rebuilt) {
  lmdb_store::Journal& journal_of_all = services_.journal;
  // Records behind a base that a start does not find would be a gap.
  if (!adopting_) adopting_ = std::min(flushable_position(), journal_of_all.end());
  phase_ = Phase::kRebuilt;
  serves_from_.reset();
  for (const auto& [id, last] : rebuilt.last()) {
    if (id.agreed()) continue;
    const Dot base{id, rebuilt.base(id)};
    if (!held().covers(base)) {
      if (!reserve_writers_entry(journal_of_all, 0)) return false;
      Encoder out(journal_of_all.begin_entry(kWriterBaseEntry, shard_));
      out.u64(id.value);
      out.varint(base.number);
      if (!journal_of_all.end_entry()) return false;
      logs_.skip_to(Clock{base});
    }
    settle(Clock{base});
    for (uint64_t next = held()[id] + 1; next <= last; ++next) {
      if (!journal({id, next}, rebuilt.logs().at(id).at(next))) return false;
    }
    CHECK(held()[id] >= last, "rebuild step 4: the replica holds the source's unsettled records");
  }
  if (!journal_of_all.write().ok() || !journal_of_all.sync().ok()) return false;
  adopting_.reset();
  return true;
}

Position WriterLogs::flushable_position() const {
  Position position = std::min(adopting_.value_or(UINT64_MAX), relocator_.pinned_position());
  for (const auto& [id, log] : logs_.logs()) position = std::min(position, log.pinned_position(settled_[id]));
  return position;
}

// ---- other nodes

RecordRange WriterLogs::range(const Dot& first, uint64_t last, uint64_t max_bytes) const {
  const RecordLog& records = logs_.logs().at(first.log);
  RecordRange run{first.log, first.number, first.number, records.at(first.number).size()};
  for (; run.last < last; ++run.last) {
    const size_t next = records.at(run.last + 1).size();
    if (run.bytes + next > max_bytes) break;
    run.bytes += next;
  }
  return run;
}

uint64_t WriterLogs::read_records(LogId log, uint64_t first, uint64_t max_bytes,
                                  absl::FunctionRef<void(std::string_view)> visit) {
  const auto found = logs_.logs().find(log);
  if (found == logs_.logs().end() || first <= found->second.base()) return 0;
  uint64_t next = first;
  for (uint64_t bytes = 0; next <= found->second.last() && bytes < max_bytes; ++next) {
    bytes += found->second.at(next).size();
    visit(found->second.at(next));
  }
  return next - first;
}

void WriterLogs::spread(std::string_view leader, const std::optional<Clock>& needed, Time now) {
  settling_rate_.advance_to(now / consensus::kMillisecond);
  const bool looks = now >= next_look_;
  if (looks) exchange_.set_others(services_.others());
  // Without room it asks for no records, which would be sent again and again.
  const bool full = services_.journal.full() && !reserve_writers_entry(services_.journal, slice_bytes_);
  exchange_.set_paused(paused_until_.has_value() || full || services_.journal.starved() || is_full());
  exchange_.flush(leader, now / consensus::kMillisecond);
  if (const uint64_t window = options_.log_bytes / 4; backlog_bytes_ > window) logs_.evict(settled_, window);
  if (looks) {
    next_look_ = now + kLookInterval;
    look(needed);
  } else if (settled_bytes() > options_.log_bytes) {
    forget_old(needed);
  }
  relocator_.step();
}

void WriterLogs::announce_stop() {
  const StopNotice notice{services_.retired.shorten(held())};
  for (const std::string& node : exchange_.others()) sender_.send_stop(node, notice);
}

void WriterLogs::look(const std::optional<Clock>& needed) {
  ++paused_looks_;
  slice_bytes_ = slice_bytes_for(options_.log_bytes, services_.keyspace.memory().dirty_limit());
  exchange_.set_limits(slice_bytes_, push_window_for(options_.log_bytes));
  own_writes_.set_memory(index_bytes());
  retirement_.tick();
  deny_void_ends();
  const auto absent = [this](const std::string& node) { return services_.to_node(node) == nullptr; };
  looks_with_absentee_ = std::ranges::any_of(exchange_.others(), absent) ? looks_with_absentee_ + 1 : 0;
  forget_old(needed);
  logs_.drop_read_caches();
  relocator_.start_if_due(settled_);
  exchange_.tick();
}

uint64_t WriterLogs::settled_bytes() const {
  uint64_t bytes = 0;
  for (const auto& [id, log] : logs_.logs()) {
    const uint64_t last = last_settled(id);
    if (last > log.base()) bytes += log.bytes_above(0) - log.bytes_above(last) + log.chunk_overhead();
  }
  return bytes;
}

// Cuts the settled records that all replicas hold. Beyond their share of memory, the oldest others are archived.
void WriterLogs::forget_old(const std::optional<Clock>& needed) {
  // Evicted records pin the journal, so they are kept only briefly for a replica that is away.
  constexpr uint64_t kLooksForAbsentee = 300;
  for (const auto& [id, log] : logs_.logs()) {
    uint64_t to = std::min(last_settled(id), needed ? (*needed)[id] : UINT64_MAX);
    for (const std::string& node : exchange_.others()) to = std::min(to, held_by(node)[id]);
    logs_.cut({id, to});
    if (looks_with_absentee_ > kLooksForAbsentee)
      logs_.cut({id, services_.archive(log, std::min(last_settled(id), log.last_evicted()), 0)});
  }
  if (services_.retired.last_index() == exchange_.known_retirement()) logs_.forget_retired(services_.retired);
  const uint64_t kept = settled_bytes();
  if (kept <= options_.log_bytes) return;
  const uint64_t excess = kept - options_.log_bytes;
  for (const auto& [id, log] : logs_.logs()) {
    if (log.base() >= last_settled(id)) continue;
    const uint64_t records =
        1 + (last_settled(id) - log.base() - 1) * (excess + archive_step(options_.log_bytes)) / kept;
    logs_.cut({id, services_.archive(log, log.base() + records, excess)});
  }
}

Result<bool> WriterLogs::receive(std::string_view node, std::span<const std::string_view> words, bool from_leader) {
  Result<WriterMessage> message = decode_writer_message(words);
  if (!message) return message.error();
  if (const auto* const records = std::get_if<ReceivedRecords>(&*message)) return take_records(node, *records);
  if (auto* const holdings = std::get_if<Holdings>(&*message)) {
    exchange_.receive(node, std::move(*holdings));
  } else if (auto* const cut = std::get_if<ReceivedCut>(&*message)) {
    if (from_leader) cut_ = std::move(cut->clock);
  } else if (auto* const stop = std::get_if<StopNotice>(&*message)) {
    exchange_.receive_stop(node, std::move(stop->held));
  } else if (const auto* const answer = std::get_if<EndAnswer>(&*message)) {
    retirement_.receive(node, *answer);
  } else if (!services_.keyspace.meta().rebuilding()) {
    retirement_.receive(node, std::get<EndQuestion>(*message));
  }
  return false;
}

Result<bool> WriterLogs::take_records(std::string_view node, const ReceivedRecords& message) {
  const LogId log = message.first.log;
  Dot dot = message.first;
  uint64_t taken = 0;
  uint64_t message_bytes = 0;
  const bool full = is_full();
  for (const std::string_view bytes : message.records) {
    message_bytes += bytes.size();
    Decoder record_in(bytes);
    if (!decode_record_into(log, record_in, record_, kUnpackedElements) || !record_in.done() || record_.dot != dot) {
      return Error{ErrorCode::kInvalid, "a malformed record of a writer's log"};
    }
    record_.free_large_keys(bytes.size());
    if (!held().covers(dot)) {
      // Behind a gap, or without room, it is as good as lost on its way.
      if (full || dot.number != held()[log] + 1 || retirement_.is_void(dot) || !journal(dot, bytes)) break;
      taken += bytes.size();
    }
    ++dot.number;
  }
  received_bytes_ += taken;
  exchange_.note_taken(node, taken);
  if (message.asked == Asked::kNo && message.records.empty()) exchange_.confirm_soon(node);
  if (message.asked != Asked::kNo) exchange_.receive_answer(node, message.asked == Asked::kMore, dot != message.first);
  if (message.asked == Asked::kMore) fetched_bytes_ += std::min(message_bytes, slice_bytes_);
  return taken != 0;
}

}  // namespace capstan
