#include "server/tools/connection/eviction_limit.h"

#include <algorithm>
#include <iostream>
#include <numeric>

#include "server/tools/connection/cluster_nodes.h"
#include "server/tools/connection/printable.h"

namespace capstan::tools {
namespace {

// An earlier release ignores maxmemory, and so does data that it has created.
bool ignores_maxmemory(ServerConnection& server) try {
  return server.info("memory")["maxmemory_unconfirmed_shards"] != "0";
} catch (const ReplyError& error) {
  if (!error.is_denial()) throw;
  return !server.config("maxmemory-evict-old-data");
}

// The user may lack CONFIG GET, or rename-command may have removed it.
EvictionLimit configured_limit(ServerConnection& server) try {
  return {std::stoull(server.config("maxmemory").value_or("0")), server.config("maxmemory-policy").value_or("")};
} catch (const ReplyError&) {
  std::map<std::string, std::string> memory = server.info("memory");
  if (!memory.contains("maxmemory")) throw;
  return {std::stoull(memory["maxmemory"]), memory["maxmemory_policy"]};
}

// nullopt: this node evicts nothing.
std::optional<EvictionLimit> eviction_limit(ServerConnection& server) {
  EvictionLimit limit = configured_limit(server);
  if (limit.bytes == 0 || limit.policy == "noeviction" || ignores_maxmemory(server)) return std::nullopt;
  return limit;
}

std::string room_advice(uint64_t needed_bytes) {
  return "To hold all keys, raise maxmemory to " + std::to_string(needed_bytes) +
         " on every node, or run CONFIG SET maxmemory-policy noeviction on every node, which keeps all keys on disk. " +
         kPersistAdvice;
}

void refuse_eviction(const std::string& problem, const std::string& advice, bool allow_eviction) {
  if (!allow_eviction) throw OverLimit(problem + ". " + advice + ". To accept the loss, add " + kAllowEvictionFlag);
  std::cerr << "Warning: " << problem << ".\n";
}

// The part of all keys that the fullest node holds.
double largest_share(const EvictingCluster& cluster) {
  const uint64_t slots = cluster.fullest_node([&](ShardId shard) { return cluster.table.slots_of(shard).size(); });
  return static_cast<double>(std::max<uint64_t>(slots, 1)) / kSlots;
}

}  // namespace

NodeLimits::NodeLimits(const std::vector<ConnectionOptions>& nodes) {
  for (const ConnectionOptions& node : nodes) add(node);
}

void NodeLimits::add(ConnectionOptions node) {
  constexpr int kMaxTimeoutS = 5;  // the caller's other connections are idle meanwhile
  node.timeout_s = std::min(node.timeout_s, kMaxTimeoutS);
  if (std::ranges::count(nodes_, node.address(), &ConnectionOptions::address) == 0) nodes_.push_back(std::move(node));
}

void NodeLimits::discover(ServerConnection& server, const ConnectionOptions& entry) try {
  const OtherNodes others = other_nodes(server, entry);
  if (others.usable) {
    for (const ConnectionOptions& node : others.announced) add(node);
  } else if (nodes_.size() <= others.announced.size()) {
    warn("another node", entry.address() + " is not the address that its node announces; use one from CAPSTAN NODES");
  }
} catch (const ReplyError& error) {
  warn("another node", error.what());
}

void NodeLimits::warn(const std::string& nodes, const std::string& reason) {
  if (warned_.insert(nodes).second)
    std::cerr << "Warning: cannot check whether " + nodes + " evicts keys: " + printable(reason) + "\n";
}

std::optional<EvictionLimit> NodeLimits::read_lowest() {
  std::optional<EvictionLimit> lowest;
  std::map<std::string, std::string> problems;
  answered_.reset();
  for (size_t next = 0; next < nodes_.size();) {
    const ConnectionOptions node = nodes_[next++];  // discover() adds to the list
    try {
      ServerConnection server(node);
      if (!answered_) discover(server, node);
      answered_ = node;
      const std::optional<EvictionLimit> limit = eviction_limit(server);
      if (limit && (!lowest || limit->bytes < lowest->bytes)) lowest = limit;
    } catch (const ConnectionError&) {
      problems[node.address()] = "it does not answer";
    } catch (const ReplyError& error) {
      problems[node.address()] = error.what();
    }
  }
  if (!answered_) throw ConnectionError("no node answers CONFIG GET maxmemory");
  for (const auto& [address, problem] : problems) warn(address, problem);
  return lowest;
}

// Without a map, as on a single node, one node has all shards.
EvictingCluster::EvictingCluster(EvictionLimit lowest, SlotTable slots, ServerConnection& server)
    : limit(std::move(lowest)), table(std::move(slots)) {
  try {
    const Json map = to_object(server.call({"CAPSTAN", "MAP"}));
    for (const Json& row : map.at("shards")) {
      const Json shard = to_object(row);
      for (const Json& node : shard.at("replicas"))
        shards_by_node_[node.get<std::string>()].push_back(shard.at("shard"));
    }
  } catch (const ReplyError&) {
    shards_by_node_ = {{"", table.ids()}};
  }
}

uint64_t EvictingCluster::fullest_node(const std::function<uint64_t(ShardId)>& size_of) const {
  uint64_t most = 0;
  for (const auto& [node, shards] : shards_by_node_)
    most = std::max(most, std::transform_reduce(shards.begin(), shards.end(), uint64_t{0}, std::plus(), size_of));
  return most;
}

bool EvictingCluster::require_room(uint64_t needed_bytes, bool allow_eviction, uint64_t pinned_bytes) const {
  const std::string exceeds = ", which exceeds the target's maxmemory of " + std::to_string(limit.bytes);
  if (limit.keeps_persistent_keys() && pinned_bytes > limit.bytes) {
    throw OverLimit("the keys need about " + std::to_string(pinned_bytes) + " bytes that " + limit.policy +
                    " cannot evict" + exceeds + ". " + room_advice(needed_bytes));
  }
  if (needed_bytes <= limit.bytes) return true;
  const std::string problem = "the keys need about " + std::to_string(needed_bytes) + " bytes" + exceeds;
  refuse_eviction(problem + ", and " + limit.policy + " then evicts some", room_advice(needed_bytes), allow_eviction);
  return false;
}

void EvictingCluster::require_room_for_link(const std::optional<EvictingCluster>& source, bool allow_eviction) const {
  const std::string loss = ", and after a promotion " + limit.policy +
                           " would evict what exceeds the target's maxmemory of " + std::to_string(limit.bytes);
  // A volatile policy does not bound the keys without a TTL, which only a volatile target would keep too.
  if (!source || (source->limit.keeps_persistent_keys() && !limit.keeps_persistent_keys())) {
    const std::string advice = "To hold all keys, set maxmemory-policy noeviction on every node of the target. ";
    return refuse_eviction("the source has no size limit" + loss, advice + kPersistAdvice, allow_eviction);
  }
  const double ratio = largest_share(*this) / largest_share(*source);
  const auto bytes = static_cast<uint64_t>(static_cast<double>(source->limit.bytes) * ratio);
  if (bytes <= limit.bytes) return;
  refuse_eviction("the source may grow to " + std::to_string(bytes) + " bytes" + loss, room_advice(bytes),
                  allow_eviction);
}

}  // namespace capstan::tools
