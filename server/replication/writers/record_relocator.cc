#include "server/replication/writers/record_relocator.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/bytes.h"
#include "server/replication/writers/writer_journal.h"

namespace capstan {

using lmdb_store::Position;

void RecordRelocator::start_if_due(const Clock& settled) {
  const RecordLog* oldest = nullptr;
  Position position = UINT64_MAX;
  uint64_t retained = 0;
  for (const auto& [id, log] : logs_.logs()) {
    retained += log.bytes_above(log.first_pinned(settled[id]) - 1);
    if (log.pinned_position(settled[id]) >= position) continue;
    oldest = &log;
    position = log.pinned_position(settled[id]);
  }
  journal_.update_retained(std::exchange(retained_, retained), retained);
  if (oldest == nullptr || originals_ != UINT64_MAX) return;
  const uint64_t pinned = journal_.bytes_since(position);
  if (pinned <= pinned_bytes_ || pinned - pinned_bytes_ <= 2 * journal_.retained()) return;
  begin(oldest->id(), oldest->first_pinned(settled[oldest->id()]), position);
}

void RecordRelocator::begin(LogId id, uint64_t first, Position originals) {
  copy_.emplace(id, first - 1, RecordLog::Source{});
  last_seen_ = logs_.last()[id];
  originals_ = std::min(originals_, originals);
}

void RecordRelocator::step() {
  constexpr uint64_t kStepBytes = uint64_t{1} << 20;
  if (copy_) {
    const auto log = logs_.logs().find(copy_->id());
    if (log == logs_.logs().end() || log->second.base() > copy_->last()) {
      copy_.reset();  // the log was cut faster than it was copied
      return;
    }
    // Copying more than was added since the previous step makes the copy reach the end of the log.
    const uint64_t added = log->second.bytes_above(std::exchange(last_seen_, log->second.last()));
    for (uint64_t bytes = 0; copy_ && bytes < std::min(kStepBytes, pinned_bytes_ / 16 + 1) + added;) {
      const uint64_t written = write_piece();
      if (written == 0) return;
      bytes += written;
    }
  }
  if (copy_ || originals_ == UINT64_MAX) return;
  if (journal_.synced() >= copy_end_) {
    originals_ = UINT64_MAX;
  } else if (journal_.written() >= copy_end_) {
    journal_.request_sync();
  }
}

bool RecordRelocator::copy_now(LogId id) {
  const auto log = logs_.logs().find(id);
  const bool exists = log != logs_.logs().end();
  if (!reserve_writers_entry(journal_, exists ? log->second.bytes_above(0) : 0, true)) return false;
  begin(id, logs_.base(id) + 1, journal_.end());
  while (copy_ && write_piece() != 0 && journal_.write()) {
  }
  return !std::exchange(copy_, std::nullopt) && journal_.sync();
}

uint64_t RecordRelocator::write_piece() {
  const LogId id = copy_->id();
  const uint64_t piece_bytes = std::min(RecordLog::kChunkBytes, pinned_bytes_ / 16 + 1);
  const auto log = logs_.logs().find(id);
  const uint64_t last = log == logs_.logs().end() ? 0 : log->second.last();
  if (!reserve_writers_entry(journal_, 0)) return 0;
  std::string records;
  uint64_t next = copy_->last() + 1;
  for (; next <= last && records.size() < piece_bytes; ++next) Encoder(records).bytes(log->second.at(next));
  const uint64_t bytes = kMaxVarintBytes + records.size();
  if (!reserve_writers_entry(journal_, bytes)) return 0;
  Encoder out(journal_.begin_entry(next > last ? kWriterRecordsEntry : kWriterPieceEntry, shard_));
  out.u64(id.value);
  out.varint(copy_->last() + 1);
  const Result<Position> position = journal_.end_entry(records);
  if (!position) return 0;
  for (Decoder in(records); in.remaining() > 0;) copy_->add(in.bytes(), *position);
  copy_->evict_above(0);
  if (next > last) {
    logs_.replace_tail(*std::exchange(copy_, std::nullopt));
    copy_end_ = journal_.end();
  }
  return bytes;
}

}  // namespace capstan
