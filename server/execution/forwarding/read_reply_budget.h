// Limits the replies of reads that a worker logs although they could be read again. Logging one only helps if another
// client changes its key during a failover, so the budget stays small beside what the writes log anyway.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

namespace capstan {

class ReadReplyBudget {
 public:
  // Call it for each record with a receipt. A write that changes values may release a lock, after which the earlier
  // reads are likely to change. So it may always carry a few small replies.
  void begin_record(uint64_t request_bytes, int64_t now_ms) {
    const auto elapsed_ms = static_cast<uint64_t>(now_ms - std::exchange(filled_ms_, now_ms));
    saved_ = std::min(saved_ + elapsed_ms * kBytesPerMs + request_bytes / kShareOfWrites, kMaxSavedBytes);
    free_ = kFreeBytes;
  }

  // Returns whether the record may carry the reply. One reply takes only a small part of the savings, so that large
  // replies leave room for small ones.
  bool spend(uint64_t bytes, bool record_changes_values) {
    if (record_changes_values && bytes <= free_) {
      free_ -= bytes;
      return true;
    }
    if (bytes > saved_ / kShareOfSavings) return false;
    saved_ -= bytes;
    return true;
  }

 private:
  static constexpr uint64_t kFreeBytes = 1024 + 64;  // with the receipt's framing
  static constexpr uint64_t kBytesPerMs = 16;
  static constexpr uint64_t kShareOfWrites = 8;
  static constexpr uint64_t kMaxSavedBytes = 128 << 10;
  static constexpr uint64_t kShareOfSavings = 8;

  uint64_t saved_ = kMaxSavedBytes;
  uint64_t free_ = 0;
  int64_t filled_ms_ = 0;
};

}  // namespace capstan
