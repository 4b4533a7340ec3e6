#include "server/replication/writers/writer_recovery.h"

#include <algorithm>
#include <string>

namespace capstan {

using lmdb_store::Position;

Result<> WriterRecovery::replay(uint8_t type, Position position, std::string_view payload) {
  if (!replay_entry(type, position, Decoder(payload))) {
    return Error{ErrorCode::kCorrupt, "journal position " + std::to_string(position) +
                                          ": a malformed entry of a writer's log, type " + std::to_string(type)};
  }
  unevicted_bytes_ += payload.size();
  if (unevicted_bytes_ > window_bytes_) {
    logs_.evict({}, 0);
    unevicted_bytes_ = 0;
  }
  return {};
}

bool WriterRecovery::replay_entry(uint8_t type, Position position, Decoder in) {
  const LogId log{in.u64()};
  if (!in.ok() || log.agreed()) return false;
  if (type == kWriterRecordEntry) return take_record(log, in.rest(), position);
  if (type == kWriterEntry) {
    identity_ = {log};
    in.bytes();  // the boot identity, unused
    return in.done();
  }
  if (type == kWriterBaseEntry) {
    const Dot base{log, in.varint()};
    if (applied_.covers(base)) {
      logs_.skip_to(Clock{base});
    } else {
      cut_short_.insert(log);
    }
    return in.done();
  }
  if (!take_piece(log, in, position)) return false;
  if (type == kWriterRecordsEntry) finish_copy();
  return true;
}

bool WriterRecovery::decode(LogId log, std::string_view record) {
  Decoder in(record);
  if (!decode_record_into(log, in, record_, kUnpackedElements)) return false;
  record_.free_large_keys(record.size());
  if (log == identity_.log && record_.context.agreed() > own_context_.agreed()) own_context_ = record_.context;
  return true;
}

bool WriterRecovery::take_record(LogId log, std::string_view record, Position position) {
  if (!decode(log, record)) return false;
  const uint64_t number = record_.dot.number;
  if (logs_.last()[log] == 0 && number <= applied_[log] + 1) logs_.skip_to(Clock{{log, number - 1}});
  // A rebuild that was not stored may have said more than what came after it.
  if (logs_.last().covers(record_.dot)) return true;
  if (number == logs_.last()[log] + 1) {
    logs_.add(record_.dot, record, position);
  } else {
    gaps_.insert(log);
  }
  return true;
}

bool WriterRecovery::take_piece(LogId log, Decoder& in, Position position) {
  const uint64_t first = in.varint();
  if (!in.ok() || first == 0) return false;
  if (!copy_ || copy_->id() != log || copy_->last() + 1 != first) copy_.emplace(log, first - 1, RecordLog::Source{});
  while (in.remaining() > 0) {
    const std::string_view record = in.bytes();
    if (!decode(log, record) || record_.dot.number != copy_->last() + 1) return false;
    copy_->add(record, position);
  }
  copy_->evict_above(0);
  return true;
}

void WriterRecovery::finish_copy() {
  const Dot base{copy_->id(), copy_->base()};
  if (applied_.covers(base)) {
    gaps_.erase(base.log);
    logs_.replace(std::move(*copy_));
  } else if (!logs_.last().covers(base)) {
    cut_short_.insert(base.log);  // it came with a rebuild that was not stored; otherwise the originals were replayed
  }
  copy_.reset();
}

Result<> WriterRecovery::end() const {
  if (std::includes(cut_short_.begin(), cut_short_.end(), gaps_.begin(), gaps_.end())) return {};
  return Error{ErrorCode::kCorrupt, "the journal lacks records of a writer"};
}

}  // namespace capstan
