#include "server/tools/import/target_memory.h"

#include <algorithm>

namespace capstan::tools {
namespace {

MemoryEstimate::Need larger_of(MemoryEstimate::Need first, MemoryEstimate::Need second) {
  return {std::max(first.all_bytes, second.all_bytes), std::max(first.pinned_bytes, second.pinned_bytes)};
}

}  // namespace

TargetMemory::Need TargetMemory::Usage::of(const std::vector<uint32_t>& some_shards) const {
  Need total;
  for (const uint32_t shard : some_shards) {
    if (!shards.contains(shard)) continue;  // it owns no slots
    total.all_bytes += shards.at(shard).all_bytes;
    total.pinned_bytes += shards.at(shard).pinned_bytes;
  }
  return total;
}

// Without a mark, the target could evict a collection between two of its pieces, and then serve the rest.
TargetMemory::Usage TargetMemory::read_usage() {
  Usage usage{.limit = limit_};
  if (!target_.mark_problem().empty()) {
    if (!usage.limit) return usage;
    throw std::runtime_error(
        "the target evicts keys, and the import cannot suspend that (" + target_.mark_problem() +
        "). Run CONFIG SET maxmemory-policy noeviction on every node until the import has ended. " + kPersistAdvice);
  }
  constexpr int kAttempts = 10;
  for (int attempt = 1; !read_shards(usage); ++attempt) {
    if (attempt == kAttempts)
      throw std::runtime_error("the target has split or merged shards, so the user needs CHANGEFEED STATUS");
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
  }
  return usage;
}

// The rows are in slot order. Only a memory limit makes it matter which shard they belong to.
bool TargetMemory::read_shards(Usage& usage) {
  usage = {.limit = limit_};
  const Json rows = target_.control().call({"RDB.USAGE"});
  for (const Json& row : rows) {
    const EvictionLimit limit{row.at(0), row.at(1)};  // the leader may be a node that this tool cannot reach
    if (limit.bytes != 0 && (!usage.limit || limit.bytes < usage.limit->bytes)) usage.limit = limit;
    usage.measured &= row.at(4) == 1;
  }
  if (!usage.limit) return true;
  usage.table = target_.slot_table();
  if (rows.size() != usage.table.size()) return false;
  for (size_t i = 0; i < rows.size(); ++i) usage.shards[usage.table.ranges()[i].shard] = {rows[i].at(2), rows[i].at(3)};
  return true;
}

TargetMemory::Need TargetMemory::fullest_node(const Usage& usage,
                                              const std::function<Need(const std::vector<uint32_t>&)>& need_of) {
  Need most;
  for (const auto& [node, shards] : shards_by_node(target_.control(), usage.table.ids()))
    most = larger_of(most, need_of(shards));
  return most;
}

TargetMemory::Need TargetMemory::fullest_node(const Usage& usage) {
  return fullest_node(usage, [&](const std::vector<uint32_t>& shards) { return usage.of(shards); });
}

bool TargetMemory::check_need(const EvictionLimit& limit, Need need) const {
  if (limit.keeps_persistent_keys() && need.pinned_bytes > limit.bytes) {
    throw OverLimit("the keys need about " + std::to_string(need.pinned_bytes) + " bytes that " + limit.policy +
                    " cannot evict, which exceeds the target's maxmemory of " + std::to_string(limit.bytes) + ". " +
                    room_advice(need.all_bytes));
  }
  return !require_room(limit, need.all_bytes, allow_eviction_);
}

void TargetMemory::check_estimate(const MemoryEstimate& estimate, Mode mode) {
  limit_ = nodes_.read_lowest();
  const Usage usage = read_usage();
  if (!usage.limit) return;
  const auto need_of = [&](const std::vector<uint32_t>& shards) -> Need {
    const Need added = estimate.need(shards, usage.table);
    const Need kept = mode == Mode::kReplace ? Need() : usage.of(shards);
    if (mode == Mode::kRepeatedMerge) return larger_of(added, kept);
    return {added.all_bytes + kept.all_bytes, added.pinned_bytes + kept.pinned_bytes};
  };
  check_need(*usage.limit, fullest_node(usage, need_of));
}

bool TargetMemory::check_usage(const Usage& usage) {
  return usage.limit && check_need(*usage.limit, fullest_node(usage));
}

// A silent node would delay every check, so the nodes are asked only whether a limit that seems exceeded was raised.
void TargetMemory::check_growth() {
  if (allow_eviction_) return;
  const Usage usage = read_usage();
  if (!usage.limit || fullest_node(usage).all_bytes <= usage.limit->bytes) return;
  limit_ = nodes_.read_lowest();
  check_usage(read_usage());
}

// After a start or a change of policy, a shard measures its keys in the background.
bool TargetMemory::check_result() {
  limit_ = nodes_.read_lowest();
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(100))) {
    if (const Usage usage = read_usage(); usage.measured) return check_usage(usage);
  }
}

}  // namespace capstan::tools
