#include "server/memory/request_memory.h"

#include <absl/container/flat_hash_map.h>

#include <mutex>

namespace capstan {
namespace {

// Smaller parts are left out, so that ordinary requests take no mutex.
constexpr uint64_t kSmallPartBytes = 1 << 20;

class NeedsByRequest {
 public:
  uint64_t of(uint64_t request) {
    if (is_empty_.load(std::memory_order_relaxed)) return 0;
    const std::lock_guard lock(mutex_);
    const auto found = bytes_.find(request);
    return found == bytes_.end() ? 0 : found->second;
  }

  void replace(uint64_t request, uint64_t old_bytes, uint64_t bytes) {
    if (bytes == old_bytes) return;
    const std::lock_guard lock(mutex_);
    uint64_t& sum = bytes_[request];
    sum = sum - old_bytes + bytes;
    if (sum == 0) bytes_.erase(request);
    is_empty_ = bytes_.empty();
  }

 private:
  std::mutex mutex_;
  absl::flat_hash_map<uint64_t, uint64_t> bytes_;
  std::atomic<bool> is_empty_{true};
};

NeedsByRequest& needs_by_request() {
  static auto* const needs = new NeedsByRequest();  // it outlives the workers
  return *needs;
}

}  // namespace

void HeldMemory::set(const MemoryRules& rules, uint64_t request, uint64_t held_bytes, uint64_t needed_bytes) {
  if (worker_bytes_ && (worker_bytes_ != rules.held_bytes || request != request_)) release();
  if (!worker_bytes_) worker_bytes_ = rules.held_bytes;
  if (request == 0 || needed_bytes < kSmallPartBytes) needed_bytes = 0;
  *worker_bytes_ += held_bytes - held_bytes_;  // modulo 2^64
  needs_by_request().replace(request, needed_bytes_, needed_bytes);
  held_bytes_ = held_bytes;
  request_ = request;
  needed_bytes_ = needed_bytes;
}

uint64_t HeldMemory::needed_by(uint64_t request) { return needs_by_request().of(request); }

void HeldMemory::release() {
  *worker_bytes_ -= held_bytes_;
  needs_by_request().replace(request_, needed_bytes_, 0);
  worker_bytes_.reset();
  held_bytes_ = needed_bytes_ = 0;
}

}  // namespace capstan
