// Rebuilds a shard's writers' logs from the journal at a start. Only a window of the records stays in memory; the
// others are indexed by position and read again when they are joined or sent.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string_view>
#include <utility>

#include "base/result.h"
#include "server/replication/writers/record_logs.h"
#include "server/replication/writers/writer_journal.h"

namespace capstan {

// The log that a node writes; LogId{}: none yet.
struct WriterIdentity {
  LogId log;
};

class WriterRecovery {
 public:
  static constexpr uint64_t kWindowBytes = uint64_t{1} << 20;

  // identity, applied: of the state on disk.
  WriterRecovery(WriterIdentity identity, Clock applied, uint64_t window_bytes = kWindowBytes)
      : identity_(identity), applied_(std::move(applied)), window_bytes_(window_bytes) {}
  // Entries in the journals' order. kCorrupt: malformed.
  Result<> replay(uint8_t type, lmdb_store::Position position, std::string_view payload);
  // All entries were replayed. kCorrupt: a log has a gap that the state does not contain.
  Result<> end() const;

  // Up to where this node had applied log R when it wrote its last record: that much was agreed on.
  uint64_t agreed(LogId log) const { return own_context_[log]; }

 private:
  friend class WriterLogs;
  // These return false for malformed input.
  bool replay_entry(uint8_t type, lmdb_store::Position position, Decoder in);
  bool decode(LogId log, std::string_view record);
  bool take_record(LogId log, std::string_view record, lmdb_store::Position position);
  bool take_piece(LogId log, Decoder& in, lmdb_store::Position position);
  void finish_copy();

  WriterIdentity identity_;
  Clock applied_;
  uint64_t window_bytes_;
  uint64_t unevicted_bytes_ = 0;
  Clock own_context_;
  RecordLogs logs_;
  std::optional<RecordLog> copy_;  // the pieces of a copy whose last entry has not come yet
  std::set<LogId> gaps_;           // logs of which something is missing, so far
  std::set<LogId> cut_short_;      // a rebuild had brought records of them, and was not stored
  Record record_;                  // scratch
};

}  // namespace capstan
