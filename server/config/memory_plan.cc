#include "server/config/memory_plan.h"

#include <algorithm>

#include "formats/json/cache_memory.h"
#include "server/config/settings.h"

namespace capstan {
namespace {

uint64_t memory_of(const Settings& settings) {
  constexpr uint64_t kPlentyBytes = uint64_t{16} << 30;
  return settings.machine_memory != 0 ? settings.machine_memory : kPlentyBytes;
}

}  // namespace

uint64_t tracking_memory(const Settings& settings) { return memory_of(settings) / 8; }

uint64_t json_memory(const Settings& settings) {
  return std::min<uint64_t>(memory_of(settings) / 16, 2 * json::kMaxCacheBytes * settings.io_threads);
}

MemoryPlan plan_memory(const Settings& settings) {
  constexpr uint64_t kMinRowBytes = 16 << 20;
  constexpr uint64_t kRowsPerFilter = 16;
  const uint64_t memory = memory_of(settings);
  const auto share = [memory](uint64_t divisor, uint64_t max_mib) { return std::min(memory / divisor, max_mib << 20); };
  const bool is_clustered = settings.cluster || !settings.cluster_lines.empty();
  MemoryPlan plan;
  plan.program = 24 << 20;
  plan.flushes = share(32, 192);
  plan.logs = is_clustered ? MemoryPlan::kLogParts * share(32, 64) : 0;
  plan.links = share(32, 256);
  plan.receipts = is_clustered ? share(64, 64) : 0;
  plan.scripts = share(32, 256);
  plan.http = share(32, 256);
  plan.clients = share(16, 1024);
  // A quarter stays for the page cache, the allocator's free pages, and the journal that a start reads.
  const uint64_t left = memory - std::min(memory, memory / 4 + plan.total());
  const uint64_t automatic = std::max(std::min(memory / 2, left / (kRowsPerFilter + 1) * kRowsPerFilter), kMinRowBytes);
  // An automatic cache-memory makes room for an explicit dirty-memory. If that exceeds the memory, the start warns.
  const uint64_t for_dirty = std::max(std::min(2 * settings.dirty_memory, memory / 2), settings.dirty_memory);
  const uint64_t cache = settings.cache_memory != 0 ? settings.cache_memory : std::max(automatic, for_dirty);
  plan.rows = settings.cache_memory != 0 ? std::max(cache, 2 * settings.dirty_memory) : cache;
  plan.filter = cache / kRowsPerFilter;
  // Explicit settings may take half of that last quarter.
  const uint64_t with_program = std::clamp(plan.total(), memory / 4 * 3, memory / 8 * 7);
  plan.chargeable = with_program - std::min(with_program, plan.program);
  return plan;
}

}  // namespace capstan
