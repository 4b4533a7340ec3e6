// Makes a worker's large evaluations take turns with those of other workers, and with unsent replies. An evaluation
// whose claim is refused is dropped. It waits in a line without using the CPU, and starts again when its claim fits.
// It does no I/O and reads no clock. Belongs to the worker.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>

#include "server/memory/memory_ledger.h"
#include "server/memory/waiting_line.h"

namespace capstan {

struct EvaluationRoom {
  uint64_t limit_bytes = 0;      // for the claims of all workers together
  uint64_t taken_bytes = 0;      // of that limit, by memory that should soon be freed
  uint64_t unflushed_bytes = 0;  // of that limit, by changed rows; it may be a part of taken_bytes
  bool flushes_fail = false;

  // Whether waiting is of no use.
  bool never_fits(uint64_t bytes) const {
    return flushes_fail && unflushed_bytes != 0 && bytes + unflushed_bytes > limit_bytes;
  }
};

template <typename Key>
class EvaluationTurns {
 public:
  // Clients may never read their replies, so after this long only other workers' claims and changed rows count.
  static constexpr int64_t kShortWaitMs = 2000;
  // Those claims may come again and again, so after this long only the changed rows count.
  static constexpr int64_t kLongWaitMs = 10'000;
  // Other workers free memory without a message.
  static constexpr int64_t kPollMs = 2;

  EvaluationTurns(MemoryLedger& ledger, unsigned worker) : ledger_(ledger), worker_(worker) {}

  // Returns false if the running evaluation has to wait.
  bool claim(uint64_t bytes, const EvaluationRoom& room, int64_t now_ms) {
    if (!refused_ms_ || now_ms - *refused_ms_ > kShortWaitMs) waits_since_ms_ = now_ms;
    const int64_t waited_ms = now_ms - waits_since_ms_;
    const uint64_t taken_bytes = std::max(waited_ms <= kShortWaitMs ? room.taken_bytes : 0, room.unflushed_bytes);
    uint64_t room_bytes = room.limit_bytes - std::min(room.limit_bytes, taken_bytes);
    if (waited_ms > kLongWaitMs && (room.unflushed_bytes == 0 || bytes <= room_bytes)) room_bytes = UINT64_MAX;
    const bool is_granted = ledger_.claim(worker_, bytes, room_bytes);
    if (!is_granted) refused_ms_ = now_ms;
    return is_granted;
  }
  // For an evaluation that cannot start again.
  void force_claim(uint64_t bytes) { ledger_.claim(worker_, bytes, UINT64_MAX); }

  // `bytes` is the claim that was refused.
  void wait(const Key& key, uint64_t bytes) { line_.add(key, bytes); }
  size_t waiters() const { return line_.size(); }
  // What the next waiter claims. Precondition: somebody waits.
  uint64_t next_claim_bytes() const { return line_.next_wanted().value_or(0); }
  // When take_turn() is due; INT64_MAX: nobody waits.
  int64_t next_turn_ms() const { return line_.empty() ? INT64_MAX : next_turn_ms_; }
  // Returns the next waiter if its claim is granted now, or never will be. Precondition: somebody waits.
  std::optional<Key> take_turn(const EvaluationRoom& room, int64_t now_ms) {
    std::optional<Key> next;
    const uint64_t bytes = next_claim_bytes();
    if (room.never_fits(bytes) || claim(bytes, room, now_ms)) line_.serve_one([&next](const Key& key) { next = key; });
    next_turn_ms_ = next ? now_ms : now_ms + kPollMs;
    return next;
  }

 private:
  MemoryLedger& ledger_;
  const unsigned worker_;
  WaitingLine<Key> line_;
  int64_t next_turn_ms_ = 0;
  int64_t waits_since_ms_ = 0;         // the start of the current series of refusals
  std::optional<int64_t> refused_ms_;  // its last refusal
};

}  // namespace capstan
