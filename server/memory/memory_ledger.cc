#include "server/memory/memory_ledger.h"

#include <algorithm>
#include <numeric>

namespace capstan {

uint64_t MemoryCharges::total() const { return std::accumulate(bytes_.begin(), bytes_.end(), uint64_t{0}); }

MemoryCharges& MemoryCharges::operator+=(const MemoryCharges& other) {
  for (size_t i = 0; i < kMemoryShares; ++i) bytes_[i] += other.bytes_[i];
  changed_row_bytes += other.changed_row_bytes;
  failed_flushes += other.failed_flushes;
  return *this;
}

void MemoryLedger::update(MemoryCharges& charged, const MemoryCharges& now) {
  const std::lock_guard lock(mutex_);
  besides_rows_ -= charged.total() - charged[MemoryShare::kRows];
  besides_rows_ += now.total() - now[MemoryShare::kRows];
  rows_ += now[MemoryShare::kRows] - charged[MemoryShare::kRows];
  changed_rows_ += now.changed_row_bytes - charged.changed_row_bytes;
  failed_flushes_ += now.failed_flushes - charged.failed_flushes;
  charged = now;
}

// A series of requests of about the same size keeps the figure, so that the cache does not grow and shrink by turns.
bool MemoryLedger::expect(uint64_t bytes, int64_t now_ms) {
  constexpr int64_t kExpectedForMs = 3000;
  const std::lock_guard lock(mutex_);
  if (now_ms >= expected_until_ms_) expected_ = 0;
  if (bytes >= expected_ - expected_ / 4) expected_until_ms_ = now_ms + kExpectedForMs;
  if (bytes <= expected_) return false;
  expected_ = bytes;
  return true;
}

bool MemoryLedger::claim(unsigned worker, uint64_t bytes, uint64_t room_bytes) {
  const std::lock_guard lock(mutex_);
  claims_.erase(worker);
  uint64_t all_bytes = bytes;
  for (const auto& [other, claimed] : claims_) all_bytes += claimed;
  if (all_bytes > room_bytes) return false;
  claims_[worker] = bytes;
  return true;
}

void MemoryLedger::release_claim(unsigned worker) {
  const std::lock_guard lock(mutex_);
  claims_.erase(worker);
}

uint64_t MemoryLedger::row_bytes() const {
  const std::lock_guard lock(mutex_);
  return rows_;
}

uint64_t MemoryLedger::changed_row_bytes() const {
  const std::lock_guard lock(mutex_);
  return changed_rows_;
}

bool MemoryLedger::flushes_fail() const {
  const std::lock_guard lock(mutex_);
  return failed_flushes_ != 0;
}

uint64_t MemoryLedger::room_for_rows(uint64_t total_bytes, int64_t now_ms) const {
  const std::lock_guard lock(mutex_);
  const uint64_t taken = besides_rows_ + (now_ms < expected_until_ms_ ? expected_ : 0);
  return total_bytes - std::min(total_bytes, taken);
}

}  // namespace capstan
