// A replica's latest transactions in memory, in the order in which it applied them.
#pragma once

#include <deque>
#include <string>

#include "server/backup/feed_messages.h"

namespace capstan::backup {

class ChangeBuffer {
 public:
  // Forgets everything. The next transaction follows this clock.
  void reset(const Clock& clock);
  void append(const Transaction& transaction, int64_t now_ms);
  // Drops the oldest transactions: those beyond `max_bytes`, and those appended before `before_ms`.
  void trim(uint64_t max_bytes, int64_t before_ms);
  const Clock& end() const { return end_; }
  uint64_t bytes() const { return bytes_; }

  // Fills in the frame's clocks, time and transactions, starting at the first one that `reader` does not cover.
  //
  // The reader's previous replica may have applied concurrent records in another order. Later transactions are
  // therefore sent even if the reader has them, and the frame exceeds `bytes` until it includes all of those.
  // Returns false if transactions are missing.
  bool read(const Clock& reader, size_t bytes, Frame& frame) const;
  // The latest time among the last few transactions that `reader` covers; 0 if none is buffered.
  int64_t newest_covered_ms(const Clock& reader) const;

 private:
  struct Chunk {
    Clock start;
    int64_t appended_ms = 0;
    std::string transactions;
  };

  std::deque<Chunk> chunks_;
  Clock end_;
  uint64_t bytes_ = 0;
};

}  // namespace capstan::backup
