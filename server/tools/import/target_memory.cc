#include "server/tools/import/target_memory.h"

#include <algorithm>

namespace capstan::tools {
namespace {

constexpr const char* kLiftLimit =
    "run CONFIG SET maxmemory-policy noeviction on every node, which keeps all keys on disk";

// The shards of each node. Without a map, as on a single node, one node has them all.
std::map<std::string, std::vector<uint32_t>> shards_by_node(ServerConnection& server, const SlotTable& table) try {
  std::map<std::string, std::vector<uint32_t>> nodes;
  const Json map = to_object(server.call({"CAPSTAN", "MAP"}));
  for (const Json& row : map.at("shards")) {
    const Json shard = to_object(row);
    for (const Json& node : shard.at("replicas")) nodes[node.get<std::string>()].push_back(shard.at("shard"));
  }
  return nodes;
} catch (const ReplyError&) {
  return {{"", table.ids()}};
}

MemoryEstimate::Need need_of_fullest_node(ImportTarget& target, const MemoryEstimate& estimate) {
  const SlotTable table = target.slot_table();
  MemoryEstimate::Need most;
  for (const auto& [node, shards] : shards_by_node(target.control(), table)) {
    const MemoryEstimate::Need need = estimate.need(shards, table);
    most = {std::max(most.all_bytes, need.all_bytes), std::max(most.pinned_bytes, need.pinned_bytes)};
  }
  return most;
}

// nullopt: the target ignores maxmemory, because an earlier release runs it or has created it.
std::optional<uint64_t> used_bytes(ServerConnection& server) try {
  std::map<std::string, std::string> memory = server.info("memory");
  if (memory["maxmemory_unconfirmed_shards"] != "0") return std::nullopt;
  return std::stoull(memory.at("maxmemory_used"));
} catch (const ReplyError& error) {
  if (!error.has_prefix("NOPERM")) throw;
  return 0;
}

}  // namespace

std::string check_memory(ImportTarget& target, const MemoryEstimate& estimate, bool keeps_keys) {
  const auto setting = [&](const char* name) {
    return target.control().call({"CONFIG", "GET", name}).at(1).get<std::string>();
  };
  const uint64_t limit = std::stoull(setting("maxmemory"));
  if (limit == 0) return {};
  const std::string policy = setting("maxmemory-policy");
  const std::optional<uint64_t> used = policy == "noeviction" ? std::nullopt : used_bytes(target.control());
  if (!used) return {};
  const MemoryEstimate::Need need = need_of_fullest_node(target, estimate);
  const uint64_t kept = keeps_keys ? *used : 0;
  const bool pins = policy.starts_with("volatile");
  const std::string wanted = std::to_string(kept + need.all_bytes);
  const std::string remedy = ". To hold all keys, raise maxmemory to " + wanted + " on every node, or " + kLiftLimit;
  const std::string limit_text = "the target's maxmemory of " + std::to_string(limit);
  if (pins && need.pinned_bytes > limit) {
    throw std::runtime_error("the snapshot needs about " + std::to_string(need.pinned_bytes) + " bytes that " + policy +
                             " cannot evict, which exceeds " + limit_text + remedy);
  }
  if (kept + need.all_bytes <= limit) return {};
  return "the keys may exceed " + limit_text + ", and " + policy + " then evicts some" +
         (pins && kept + need.pinned_bytes > limit ? " or fails the import with OOM" : "") + remedy;
}

std::string memory_advice(std::string_view error) {
  if (error.find("OOM command not allowed") == std::string_view::npos) return {};
  return std::string("The target is full: first raise its maxmemory, or ") + kLiftLimit + ". ";
}

}  // namespace capstan::tools
