// The rules for the memory of one request, and the memory that requests keep between loop iterations.
// memory_meter.h measures an evaluation, and table/request_guard.h applies the rules to it.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <string_view>

#include "server/memory/request_limit.h"

namespace capstan {

// What the growth hook learns about an evaluation.
struct MemoryNeed {
  // At its peak, with the later copies of its reply and its record.
  uint64_t bytes = 0;
  // Whether the evaluation can be dropped, and start again later.
  bool can_postpone = false;
  uint64_t client = 0;
};

// The hook's answer. kNever: the memory is held by changed rows whose flush fails.
enum class HasRoom : uint8_t { kNow, kLater, kNever };
inline constexpr std::string_view kNeverRoomError =
    "MISCONF the request needs the memory of changed keys, which cannot be written to disk; is it full?";

// Of one worker.
struct MemoryRules {
  // The first need that is reported to the hook. Later ones are a quarter larger than the one before.
  static constexpr uint64_t kFirstReportedBytes = 4 << 20;

  RequestLimit limit;
  // A longer reply would close a client under the default settings, so it is refused instead.
  uint64_t max_reply_bytes = UINT64_MAX;
  bool has_several_workers = false;
  // Called in the middle of an evaluation, which may view any row or page of its shard. So the hook must not evict from
  // that shard. Its answer counts only with MemoryNeed::can_postpone.
  std::function<HasRoom(const MemoryNeed&)> on_growth;
  // The sum of the worker's HeldMemory. A task may be destroyed on another thread.
  const std::shared_ptr<std::atomic<uint64_t>> held_bytes = std::make_shared<std::atomic<uint64_t>>(0);

  // Calls the hook if the need has grown notably since `reported_bytes`, which it then updates.
  HasRoom report(const MemoryNeed& need, uint64_t& reported_bytes) const {
    if (need.bytes < kFirstReportedBytes || need.bytes < reported_bytes + reported_bytes / 4 || !on_growth)
      return HasRoom::kNow;
    reported_bytes = need.bytes;
    const HasRoom answer = on_growth(need);
    return need.can_postpone ? answer : HasRoom::kNow;
  }
};

// The memory that a part of a request keeps between loop iterations. It counts until the object is destroyed.
class HeldMemory {
 public:
  HeldMemory() = default;
  // A copy counts for nothing.
  HeldMemory(const HeldMemory&) {}
  HeldMemory& operator=(const HeldMemory&) = delete;
  ~HeldMemory() {
    if (worker_bytes_) release();
  }

  // `needed_bytes` includes the later copies. `request` is the same for all parts of a request, or 0 if it has one.
  void set(const MemoryRules& rules, uint64_t request, uint64_t held_bytes, uint64_t needed_bytes);
  // This part's share of needed_by(request).
  uint64_t share_of(uint64_t request) const { return request == request_ ? needed_bytes_ : 0; }
  // What the parts of a request on all workers of the process need. It takes a mutex.
  static uint64_t needed_by(uint64_t request);

 private:
  void release();

  std::shared_ptr<std::atomic<uint64_t>> worker_bytes_;
  uint64_t held_bytes_ = 0;
  uint64_t request_ = 0;
  uint64_t needed_bytes_ = 0;
};

}  // namespace capstan
