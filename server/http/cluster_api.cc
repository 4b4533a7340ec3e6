#include "server/http/cluster_api.h"

#include <algorithm>
#include <map>
#include <set>

#include "resp/number.h"
#include "server/client/client_host.h"
#include "server/http/data_api.h"
#include "server/shard/shard.h"

namespace capstan::http {
namespace {

// A node leads some shards and follows in others. Its term is the highest among its shards.
Json describe_node(const Json& node, const Json& shards) {
  const Json& name = node.at("name");
  Json leads = Json::array();
  int64_t term = 0;
  for (const Json& shard : shards) {
    const Json& replicas = shard.at("replicas");
    if (shard.at("leader") == name) leads.push_back(shard.at("id"));
    if (std::ranges::contains(replicas, name)) term = std::max(term, shard.at("term").get<int64_t>());
  }
  const char* const state = node.at("health") == "failed" ? "down" : leads.empty() ? "follower" : "leader";
  return {{"id", name},    {"address", node.at("address")}, {"zone", node.at("zone")}, {"state", state}, {"term", term},
          {"leads", leads}};
}

// Takes the replies of CAPSTAN NODES and SHARDS. A single node is shown as a cluster of one.
Json describe_cluster(Json& nodes, Json& shards, const std::string& own_address) {
  if (nodes.empty()) {
    nodes.push_back(
        {{"name", "local"}, {"address", own_address}, {"zone", nullptr}, {"myself", true}, {"health", "online"}});
    for (Json& shard : shards) shard["replicas"].push_back(shard["leader"] = "local");
  }
  Json status = {{"cluster_size", nodes.size()}};
  for (const Json& node : nodes) {
    status["nodes"].push_back(describe_node(node, shards));
    if (node.at("myself") != true) continue;
    status["local_node_id"] = node.at("name");
    status["is_leader"] = !status["nodes"].back().at("leads").empty();
  }
  for (const Json& shard : shards) {
    Json& entry = status["shards"].emplace_back();
    for (const char* const name : {"id", "slots", "leader", "term", "replicas"}) entry[name] = shard.at(name);
    entry["catching_up"] = shard.at("catching-up");
    for (const char* const name : {"keys", "bytes"}) entry[name] = shard.at(name);
    entry["commands_per_second"] = shard.at("commands-per-second");
    entry["spanning_percent"] = shard.at("spanning-percent");
  }
  return status;
}

Exchange from_cluster_status(ApiCall& call, const std::function<ApiResult(const Json& status)>& select) {
  const std::string& local = call.session.local_address;
  const std::string address =
      local.substr(0, local.rfind(':') + 1) + std::to_string(call.session.host.settings().main_port());
  Exchange exchange;
  exchange.add({"CAPSTAN", "NODES"});
  exchange.add({"CAPSTAN", "SHARDS"});
  exchange.respond = [address, select](Json& replies) {
    const auto error = std::find_if(replies.begin(), replies.end(), is_error);
    if (error != replies.end()) return api_error(*error).response();
    return select(describe_cluster(replies.at(0), replies.at(1), address)).response();
  };
  return exchange;
}

ApiResult describe_leader(const Json& status, const Json& shard) {
  for (const Json& node : status.at("nodes")) {
    if (node.at("id") != shard.at("leader") || node.at("state") == "down") continue;
    return {200,
            {{"shard", shard.at("id")},
             {"leader", node.at("id")},
             {"address", node.at("address")},
             {"term", shard.at("term")}}};
  }
  return api_error(503, "CLUSTERDOWN", "no leader for shard " + shard.at("id").dump());
}

// The probes that a problem fails. It is kStrict if a tool has to reach a node to end the problem, because the tool may
// connect through the load balancer that asks.
enum class FailedProbes : uint8_t { kStrong, kWeak, kStrict };

struct Unready {
  std::string_view problem;
  std::string_view code;
  FailedProbes fails;
};

constexpr Unready kUnreadyProblems[] = {
    {"no-leader", "CLUSTERDOWN", FailedProbes::kStrong},     {"replica-catching-up", "STALE", FailedProbes::kStrong},
    {"too-few-replicas", "NOREPLICAS", FailedProbes::kWeak}, {"restore-incomplete", "LOADING", FailedProbes::kStrict},
    {"import-unfinished", "LOADING", FailedProbes::kStrict}, {"data-damaged", "CORRUPT", FailedProbes::kStrict},
    {"disk-full", "MISCONF", FailedProbes::kStrict},
};

// Adds a read of one key in each shard. It takes the path of a client's command, with forwarding and quorums.
// MEMORY USAGE returns no data, and counts neither as a cache miss nor as a use of the key.
void add_trial_reads(Exchange& exchange, const Router& router, Level level, Quorum quorum) {
  RequestLevel request;
  request.is_given = true;
  request.consistency.level = level;
  request.consistency.read = quorum;
  request.consistency.timeout_ms = 1000;
  std::set<ShardId> covered;
  for (size_t number = 0; covered.size() < router.table().size(); ++number) {
    const std::string key = "capstan:ready:" + std::to_string(number);
    if (covered.insert(router.shard_of(key)).second) exchange.add({"MEMORY", "USAGE", key}, request.prefix());
  }
}

// Takes the replies of CAPSTAN HEALTH and of the trial reads. The caller has not logged in, and so gets no message that
// could name a file.
ApiResult readiness(const Json& replies, FailedProbes probe, bool is_strict) {
  if (is_error(replies.at(0))) return api_error(replies.at(0));
  ApiResult result{200, {{"status", "ready"}}};
  for (const Json& reply : replies) {
    if (!is_error(reply)) continue;
    const std::string code = api_error(reply).body.at("code");
    if (is_strict || code != "LOADING") result = api_error(503, code, "a read (MEMORY USAGE) fails at this level");
  }
  std::set<std::string> names;
  for (const Json& problem : replies.at(0).at("entries")) {
    const std::string name = problem.at("problem");
    names.insert(name);
    const Unready* const rule = std::ranges::find(kUnreadyProblems, name, &Unready::problem);
    if (result.status != 200 || rule == std::end(kUnreadyProblems)) continue;
    if (rule->fails == probe) result = api_error(503, rule->code, problem.at("message").get<std::string>());
    if (rule->fails == FailedProbes::kStrict && is_strict)
      result = api_error(503, rule->code, "see CAPSTAN HEALTH: " + name);
  }
  if (!names.empty()) result.body["problems"] = names;
  return result;
}

Exchange answer_at_once(const ApiResult& result) {
  return {.respond = [result](Json&) { return ApiResult(result).response(); }};
}

// Takes the replies of CAPSTAN HEALTH, and of one or two rounds of trial reads.
ApiResult readiness_of_any_shard(const Json& replies, size_t shards) {
  std::map<size_t, std::string> codes;  // by the position of the shard in a round
  for (size_t i = 1; i < replies.size(); ++i) {
    if (!is_error(replies[i])) continue;
    const std::string code = api_error(replies[i]).body.at("code");
    if (code != "LOADING") codes[(i - 1) % shards] = code;
  }
  if (codes.size() < shards) return {200, {{"status", "ready"}}};
  return api_error(503, codes.begin()->second, "a read (MEMORY USAGE) fails at this level in every shard");
}

size_t count_known_leaders(ClientHost& host) {
  const auto has_leader = [&host](ShardId shard) { return host.has_leader(shard); };
  return static_cast<size_t>(std::ranges::count_if(host.slot_table().ids(), has_leader));
}

// Whether a shard that fails here probably works at other nodes.
bool is_cut_off(ClientHost& host) {
  return !host.reaches_most_nodes() && count_known_leaders(host) < host.slot_table().size();
}

// Asks whether clients would be better off at another node. It runs no command, so it also answers during CLIENT PAUSE.
// Returns nothing if trial reads have to decide.
std::optional<ApiResult> readiness_of_node(ClientHost& host, Level level) {
  const ApiResult ready{200, {{"status", "ready"}}};
  if (level != Level::kStrong) return (host.flags() & kPausedAll) != 0 ? std::optional(ready) : std::nullopt;
  if (is_cut_off(host)) return api_error(503, "CLUSTERDOWN", "this node is cut off from the majority");
  return count_known_leaders(host) > 0 ? ready
                                       : api_error(503, "CLUSTERDOWN", "this node knows no leader of any shard");
}

}  // namespace

Exchange get_cluster_status(ApiCall& call) {
  return from_cluster_status(call, [](const Json& status) { return ApiResult{200, status}; });
}

Exchange get_cluster_nodes(ApiCall& call) {
  return from_cluster_status(call, [](const Json& status) { return ApiResult{200, {{"nodes", status.at("nodes")}}}; });
}

Exchange get_cluster_leader(ApiCall& call) {
  const Router& router = call.session.host.router();
  const std::optional<std::string> key = call.parameters.take("key");
  const int64_t shard =
      key ? router.shard_of(*key) : resp::parse_integer(call.parameters.take("shard").value_or("0")).value_or(-1);
  if (!router.table().contains(shard)) throw Refusal("there is no such shard");
  return from_cluster_status(call, [shard](const Json& status) {
    const Json& shards = status.at("shards");
    const auto found =
        std::find_if(shards.begin(), shards.end(), [shard](const Json& each) { return each.at("id") == shard; });
    if (found == shards.end()) return api_error(503, "TRYAGAIN", "the shard has just been split or merged");
    return describe_leader(status, *found);
  });
}

Exchange get_health(ApiCall&) { return answer_at_once({200, {{"status", "healthy"}}}); }

Exchange get_ready(ApiCall& call) {
  const std::string strict = call.parameters.take("strict").value_or("false");
  if (strict != "true" && strict != "false") throw Refusal("strict must be true or false");
  const std::optional<Level> level = parse_level(call.parameters.take("consistency").value_or("strong"));
  if (!level) throw Refusal("'consistency' must be strong, eventual or local");
  const FailedProbes probe = level == Level::kStrong ? FailedProbes::kStrong : FailedProbes::kWeak;
  const std::optional<Quorum> quorum = probe == FailedProbes::kWeak ? take_quorum(call.parameters, "r") : std::nullopt;
  const std::string scope = call.parameters.take("scope").value_or("cluster");
  if (scope != "cluster" && scope != "node") throw Refusal("scope must be cluster or node");
  if (scope == "node") {
    if (strict == "true") throw Refusal("strict=true needs scope=cluster");
    if (const auto result = readiness_of_node(call.session.host, *level)) return answer_at_once(*result);
  }
  Exchange exchange;
  exchange.add({"CAPSTAN", "HEALTH", "LOCAL"});  // first, so that a reserve connection may run the reads
  if (probe == FailedProbes::kWeak) {
    const Router& router = call.session.host.router();
    const Settings& settings = call.session.host.settings();
    add_trial_reads(exchange, router, *level, quorum.value_or(Quorum()));
    // A probe must not write, so it reads from as many replicas as a write needs.
    if (level == Level::kEventual && !quorum && settings.eventual_write_quorum != settings.eventual_read_quorum)
      add_trial_reads(exchange, router, *level, settings.eventual_write_quorum);
  }
  const bool needs_one_shard = scope == "node" && !is_cut_off(call.session.host);
  exchange.respond = [probe, is_strict = strict == "true", needs_one_shard,
                      shards = call.session.host.router().table().size()](Json& replies) {
    return (needs_one_shard ? readiness_of_any_shard(replies, shards) : readiness(replies, probe, is_strict))
        .response();
  };
  return exchange;
}

Exchange get_metrics(ApiCall&) {
  Exchange exchange;
  exchange.add({"CAPSTAN", "METRICS"});
  exchange.respond = [](Json& replies) {
    if (is_error(replies.at(0))) return api_error(replies.at(0)).response();
    return Response{200, ResponseBody(replies.at(0).get<std::string>()), "text/plain; version=0.0.4; charset=utf-8"};
  };
  return exchange;
}

}  // namespace capstan::http
