#include "server/shard/shard_recovery.h"

#include <algorithm>
#include <utility>

#include "server/process/log.h"
#include "server/replication/replication_log.h"

namespace capstan {

using lmdb_store::AgreedLog;

static Error corrupt_journal(uint64_t position, std::string_view what) {
  return {ErrorCode::kCorrupt, "journal position " + std::to_string(position) + ": " + std::string(what)};
}

Result<> ShardRecovery::load(uint64_t window_bytes, bool adopts_single_node) {
  shard_.log = shard_.keyspace->meta().agreed_log().id;
  if (!shard_.keyspace->meta().group_state().empty()) {
    Result<StoredGroup> stored = StoredGroup::decode(shard_.keyspace->meta().group_state());
    if (!stored) return stored.error();
    shard_.log = stored->log;
    raft_.emplace(stored->base, stored->hard_state);
    writers_.emplace(stored->writer, shard_.keyspace->meta().applied(), window_bytes);
    stored_group_ = std::move(*stored);
  }
  takes_single_node_data_ = !shard_.clustered || (adopts_single_node && !stored_group_);
  return check_kind_of_data();
}

// Only a cluster of one node can continue what a single node wrote: other founders would begin without it.
Result<> ShardRecovery::check_kind_of_data() const {
  const bool of_cluster = stored_group_.has_value();
  const bool of_single_node = shard_.keyspace->meta().agreed_log().id != LogId{};
  if (!takes_single_node_data_ && of_single_node) {
    return Error{ErrorCode::kInvalid,
                 "the data are those of a single node: to start a cluster from them, list only this node and let the "
                 "others join; to discard them and be a new member, empty the data directory"};
  }
  if (!shard_.clustered && of_cluster) {
    return Error{ErrorCode::kInvalid, "the data are those of a node of a cluster: give its `cluster` directives"};
  }
  return {};
}

Result<> ShardRecovery::replay(uint8_t entry_type, uint64_t position, std::string_view payload) {
  const auto corrupt = [&](std::string_view what) { return corrupt_journal(position, what); };
  if (position < shard_.keyspace->meta().flushed_position()) return {};
  report_progress(payload.size());
  shard_.flush_soon = true;  // until then, the entry keeps a segment of an earlier start
  if (is_raft_entry(entry_type) || is_writers_entry(entry_type)) {
    if (!raft_) return corrupt("an entry of a Raft group that the state on disk does not know");
    if (is_writers_entry(entry_type)) return writers_->replay(entry_type, position, payload);
    // Writers' records may keep the journal from where the log is not what it came to be any more.
    if (position < stored_group_->log_position) return {};
    return raft_->replay(entry_type, position, payload);
  }
  if (!takes_single_node_data_) return corrupt("an entry of a single node in the journal of a cluster's node");
  Decoder in(payload);
  if (entry_type == kIdentityEntry) {
    AgreedLog promise{LogId{in.u64()}, std::string(in.bytes()), in.u8() != 0};
    if (!in.done() || !promise.id.agreed()) return corrupt("malformed identity");
    if (Result<> applied = apply_batch(); !applied) return applied;
    shard_.log = promise.id;
    shard_.keyspace->meta().set_agreed_log(std::move(promise));
    return {};
  }
  if (entry_type != kRecordEntry) return corrupt("unknown entry type " + std::to_string(entry_type));
  if (!decode_record_into(shard_.log, in, record_)) return corrupt("malformed record");
  shard_.keyspace->rows().update_read_mode();
  batch_needs_more_ |= add_missing_rows(record_, *shard_.keyspace, batch_rows_);
  if (batch_rows_.empty()) return apply_record(position);
  constexpr uint64_t kMaxBatchBytes = 1 << 20;
  batch_.emplace_back(position, payload);
  batch_bytes_ += payload.size();
  const bool is_full = batch_rows_.size() >= lmdb_store::RowFetcher::kBatchRows || batch_bytes_ >= kMaxBatchBytes;
  return is_full ? apply_batch() : Result<>();
}

void ShardRecovery::report_progress(uint64_t bytes) {
  constexpr uint64_t kStepBytes = 32 << 20;
  const uint64_t before = std::exchange(replayed_bytes_, replayed_bytes_ + bytes);
  if (before / kStepBytes == replayed_bytes_ / kStepBytes) return;
  log_info("shard " + std::to_string(shard_.id) + ": read " + std::to_string(replayed_bytes_ >> 20) +
           " MiB of the journal");
}

void ShardRecovery::fetch_batch() {
  for (unsigned round = 1;; ++round) {
    shard_.keyspace->fetcher().fetch_now(std::exchange(batch_rows_, {}));
    if (!std::exchange(batch_needs_more_, false) || round == kMaxFetchRounds) return;
    for (const auto& [position, payload] : batch_) {
      Decoder in(payload);
      CHECK(decode_record_into(shard_.log, in, record_));
      batch_needs_more_ |= add_missing_rows(record_, *shard_.keyspace, batch_rows_);
    }
  }
}

Result<> ShardRecovery::apply_batch() {
  fetch_batch();
  batch_bytes_ = 0;
  for (const auto& [position, payload] : std::exchange(batch_, {})) {
    Decoder in(payload);
    CHECK(decode_record_into(shard_.log, in, record_));
    if (Result<> applied = apply_record(position); !applied) return applied;
  }
  record_ = {};  // a large record must not stay decoded after the start
  return {};
}

Result<> ShardRecovery::apply_record(uint64_t position) {
  const uint64_t applied = shard_.keyspace->meta().applied()[shard_.log];
  if (record_.dot.number <= applied) return {};
  if (!shard_.keyspace->meta().applied().covers(record_.context) || record_.dot.number != applied + 1) {
    return corrupt_journal(
        position, "the data directory is inconsistent: shards/" + std::to_string(shard_.id) +
                      "/data.mdb lacks the writes before this record. Restore the whole directory from a backup");
  }
  // LMDB may hold rows newer than its clock, if a flush was cut short (flush.h).
  shard_.keyspace->applier().apply(record_, Replay::kYes);
  feed_.applied(record_);
  ++shard_.stats.records;
  shard_.keyspace->memory().evict(kEvictionSlice);
  if (shard_.keyspace->memory().dirty_bytes() < replay_flush_bytes_) return {};
  Result<> flushed = flushes_.flush_now(position + 1);
  if (flushed || flushed.error().code != ErrorCode::kFull) return flushed;
  // A node whose disk is full still starts, to be read and to be given space.
  replay_flush_bytes_ = shard_.keyspace->memory().dirty_bytes() * 2;
  return {};
}

Result<RecoveredGroup> ShardRecovery::finish_group() {
  CHECK(stored_group_ && raft_ && writers_);
  if (Result<> whole = writers_->end(); !whole) return whole.error();
  consensus::Recovered recovered = raft_->take();
  recovered.rebuilding = shard_.keyspace->meta().rebuilding();
  recovered.committed = stored_group_->committed(*shard_.keyspace, *writers_, recovered.committed);
  return RecoveredGroup{*stored_group_, std::move(recovered), std::move(*writers_),
                        std::max(shard_.keyspace->meta().flushed_position(), stored_group_->log_position)};
}

Result<> ShardRecovery::finish_single_node(bool tail_cut, std::string_view boot, LogId fresh_log) {
  const AgreedLog& last = shard_.keyspace->meta().agreed_log();
  // Records that rows contain are gone (journal-damage truncate). The next ones will have them in their contexts.
  const bool newer_rows = shard_.keyspace->meta().has_newer_rows();
  const bool tail_lost = tail_cut || newer_rows || (last.boot != boot && last.tail_may_be_lost);
  if (shard_.log == LogId{} || tail_lost) {
    shard_.log = fresh_log;
    // Nobody has seen anything of it yet.
    shard_.keyspace->meta().set_agreed_log({shard_.log, {}, false});
  }
  if (newer_rows) {
    shard_.keyspace->meta().accept_newer_rows();
    Result<> flushed = flushes_.flush_now(shard_.journal->end());
    if (!flushed && flushed.error().code != ErrorCode::kFull) return flushed;
  }
  shard_.clock.advance_to(shard_.keyspace->meta().last_stamp());
  return {};
}

}  // namespace capstan
