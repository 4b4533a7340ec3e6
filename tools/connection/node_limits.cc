#include "tools/connection/node_limits.h"

#include <algorithm>

#include "tools/connection/cluster_nodes.h"
#include "tools/connection/printable.h"

namespace capstan::tools {
namespace {

// Data that release 0.1 has created ignores maxmemory until the limit is confirmed.
bool ignores_maxmemory(ServerConnection& server) try {
  return server.info("memory")["maxmemory_unconfirmed_shards"] != "0";
} catch (const ReplyError& error) {
  if (!error.is_denial()) throw;
  return !server.config("maxmemory-evict-old-data");
}

// The user may lack CONFIG GET, or rename-command may have removed it.
EvictionLimit configured_limit(ServerConnection& server) try {
  if (server.config("maxmemory-patterns").value_or("*") != "*") return {};
  return {std::stoull(server.config("maxmemory").value_or("0")), server.config("maxmemory-policy").value_or("")};
} catch (const ReplyError&) {
  std::map<std::string, std::string> memory = server.info("memory");
  if (!memory.contains("maxmemory")) throw;
  return {std::stoull(memory["maxmemory"]), memory["maxmemory_policy"]};
}

// nullopt: this node evicts nothing, or only the keys of maxmemory-patterns.
std::optional<EvictionLimit> eviction_limit(ServerConnection& server) {
  EvictionLimit limit = configured_limit(server);
  if (limit.bytes == 0 || limit.policy == "noeviction" || ignores_maxmemory(server)) return std::nullopt;
  return limit;
}

}  // namespace

void NodeLimits::Findings::add(const std::optional<EvictionLimit>& limit) {
  if (limit && limit->bytes != 0 && (!lowest || limit->bytes < lowest->bytes)) lowest = limit;
}

void NodeLimits::Findings::fail(std::string why, std::string remedy) {
  problem = std::move(why);
  advice = std::move(remedy);
}

NodeLimits::NodeLimits(const std::vector<ConnectionOptions>& nodes) {
  for (const ConnectionOptions& node : nodes) add(node);
}

void NodeLimits::add(ConnectionOptions node) {
  constexpr int kMaxTimeoutS = 5;  // the caller's other connections are idle meanwhile
  node.timeout_s = std::min(node.timeout_s, kMaxTimeoutS);
  if (!std::ranges::contains(nodes_, node.address(), &ConnectionOptions::address)) nodes_.push_back(std::move(node));
}

NodeLimits::Findings NodeLimits::survey(ServerConnection& entry) try {
  const Json reply = to_object(entry.call({"CAPSTAN", "HEALTH", "EVICTION"}));
  Findings found;
  for (const Json& pairs : reply.at("entries")) {
    const Json row = to_object(pairs);
    found.add(EvictionLimit{row.at("maxmemory"), row.at("policy")});
    if (row.at("maxmemory") != 0) found.most_used_bytes = std::max<uint64_t>(found.most_used_bytes, row.at("used"));
  }
  if (const Json& missing = reply.at("missing"); !missing.empty())
    found.fail("node " + missing.front().get<std::string>() + " has not reported its limit", "");
  return found;
} catch (const ReplyError& error) {
  return {.problem = std::string("CAPSTAN HEALTH EVICTION answers ") + error.what(),
          .advice = error.is_denial() ? "Grant the user +capstan|health" : ""};
}

NodeLimits::Findings NodeLimits::visit(ServerConnection& entry) {
  Findings found;
  try {
    const OtherNodes others = other_nodes(entry, *answered_);
    if (others.usable) {
      for (const ConnectionOptions& node : others.announced) add(node);
    } else if (nodes_.size() <= others.announced.size()) {
      found.fail(answered_->address() + " is not the address that its node announces",
                 "Use an address from CAPSTAN NODES");
    }
  } catch (const ReplyError& error) {
    found.fail(std::string("CAPSTAN NODES answers ") + error.what(), "Let the user run that command");
  }
  for (const ConnectionOptions& node : nodes_) {
    try {
      ServerConnection server(node);
      found.add(eviction_limit(server));
    } catch (const ConnectionError&) {
      found.fail(node.address() + " does not answer", "Start that node, or remove it from the cluster");
    } catch (const ReplyError& error) {
      found.fail(node.address() + " answers " + error.what(), "Let the user run CONFIG GET and INFO there");
    }
  }
  return found;
}

NodeLimits::Findings NodeLimits::ask_through(const ConnectionOptions& node) {
  answered_ = node;
  ServerConnection entry(*answered_);
  Findings found = survey(entry);
  if (found.problem.empty()) return found;
  const Findings visited = visit(entry);
  found.add(visited.lowest);
  found.problem = visited.problem.empty() ? "" : found.problem + ", and " + visited.problem;
  if (found.advice.empty()) found.advice = visited.advice;
  return found;
}

NodeLimits::Findings NodeLimits::ask_through_any() {
  for (size_t next = 0;; ++next) {
    try {
      return ask_through(nodes_.at(next));
    } catch (const ConnectionError&) {
      if (next + 1 == nodes_.size()) throw;
    }
  }
}

std::optional<EvictionLimit> NodeLimits::read_lowest() {
  last_ = ask_through_any();
  if (last_.problem.empty()) complete_ = last_;
  if (complete_) last_.add(complete_->lowest);
  return last_.lowest;
}

void NodeLimits::require_all_checked(bool allow_eviction) const {
  if (complete_) return;
  refuse_eviction("cannot check whether a node of the target would evict keys: " + printable(last_.problem),
                  last_.advice, allow_eviction);
}

}  // namespace capstan::tools
