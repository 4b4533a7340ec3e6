#include "server/replication/replication_log.h"

#include "base/clock.h"

namespace capstan {

SingleNodeLog::SingleNodeLog(ShardId shard, LogId id, lmdb_store::Journal& journal, lmdb_store::Keyspace& keyspace,
                             HybridClock& clock, const std::string& boot, const bool& tail_may_be_lost)
    : shard_(shard),
      next_{id, keyspace.meta().applied()[id] + 1},
      journal_(journal),
      keyspace_(keyspace),
      clock_(clock),
      boot_(boot),
      tail_may_be_lost_(tail_may_be_lost) {}

Result<> SingleNodeLog::commit(const Record& record, std::string_view) {
  if (!identity_is_journaled()) [[unlikely]] {
    if (Result<> done = journal_identity(); !done) return done;
  }
  Encoder out(journal_.begin_entry(kRecordEntry, shard_));
  encode_record(record, out);
  if (Result<lmdb_store::Position> position = journal_.end_entry(); !position) return position.error();
  clock_.advance_to(record.hlc);
  ++next_.number;
  keyspace_.applier().apply(record, Replay::kNo);
  return {};
}

// Whether a later start will know, whatever happens, that records of this start may be lost.
bool SingleNodeLog::identity_is_journaled() const {
  const lmdb_store::AgreedLog& last = keyspace_.meta().agreed_log();
  return last.boot == boot_ && last.tail_may_be_lost >= tail_may_be_lost_;
}

// The entry must be durable before the first record. If both were lost, the next start would reuse the lost dots. So
// the worker waits for the disk here, once per start.
Result<> SingleNodeLog::journal_identity() {
  if (keyspace_.meta().has_unflushed_gap()) return Error{ErrorCode::kFull, "the truncated state is not stored yet"};
  const lmdb_store::AgreedLog next{next_.log, boot_, tail_may_be_lost_};
  Encoder out(journal_.begin_entry(kIdentityEntry, shard_));
  out.u64(next.id.value);
  out.bytes(next.boot);
  out.u8(next.tail_may_be_lost);
  if (Result<lmdb_store::Position> position = journal_.end_entry(); !position) return position.error();
  if (Result<lmdb_store::Position> written = journal_.write(); !written) return written.error();
  if (Result<> synced = journal_.sync(); !synced) return synced;
  keyspace_.meta().set_agreed_log(next);
  return {};
}

Result<> RaftLog::commit(const Record& record, std::string_view receipts) {
  return member_.propose(record, boot_ns(), receipts);
}

// Only reads need the time.
Completion RaftLog::completion(bool wrote, GroupMember::Saw saw) {
  return {.kind = Completion::Kind::kRaft, .gate = member_.reply_gate(wrote, saw, wrote ? 0 : boot_ns())};
}

// With appendfsync always, a command without an effect also waits for this node's earlier writes, which it may show.
Completion OwnWriterLog::completion(bool wrote, GroupMember::Saw) {
  if (tail_may_be_lost_) return {};
  if (wrote) last_write_ = journal_.end();
  return {Completion::Kind::kSync, last_write_};
}

}  // namespace capstan
