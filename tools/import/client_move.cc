#include "tools/import/client_move.h"

#include <absl/strings/str_format.h>

#include <thread>

#include "base/clock.h"
#include "tools/connection/printable.h"
#include "tools/import/client_logins.h"

namespace capstan::tools {
namespace {

constexpr const char* kHelloChannel = "__sentinel__:hello";

// SENTINEL RESET takes a pattern.
std::string literal_pattern(std::string_view name) {
  std::string pattern;
  for (const char letter : name) {
    if (std::string_view("*?[\\").contains(letter)) pattern += '\\';
    pattern += letter;
  }
  return pattern;
}

// Runs the step for every server, also after a failure. Returns the failures as text.
std::string try_each(const std::vector<ConnectionOptions>& servers,
                     const std::function<void(const ConnectionOptions&)>& step) {
  std::string failures;
  for (const ConnectionOptions& server : servers) try {
      step(server);
    } catch (const std::runtime_error& error) {
      failures += (failures.empty() ? "" : "; ") + server.address() + ": " + error.what();
    }
  return failures;
}

}  // namespace

ClientMove::ClientMove(const SentinelGroup& group, const ConnectionOptions& target) try
    : group_(group), target_(target), old_servers_(group.replicas()) {
  old_servers_.insert(old_servers_.begin(), group.master());
  find_nodes();
  if (run_ids_.size() > 1 && group.sentinels().size() < 2)
    throw std::runtime_error("a single sentinel cannot follow the target's failovers; start a second one");
  check_old_servers();
  user_.emplace(target_);
  rehearse();
} catch (const std::runtime_error& error) {
  throw std::runtime_error(std::string("--move-clients would fail: ") + error.what());
}

void ClientMove::find_nodes() {
  ServerConnection target(target_);
  if (target.info("cluster")["cluster_protocol_version"] == "8")
    throw std::runtime_error("nodes of Capstan 0.8 do not tell the sentinels of a failover; finish the upgrade first");
  const Json master = target.call_for_rows({"SENTINEL", "MASTERS"}).at(0);
  Json nodes = target.call_for_rows({"SENTINEL", "REPLICAS", master.at("name")});
  nodes.push_back(master);
  leader_ = target_.at(instance_address(master));
  for (const Json& node : nodes) {
    const std::string address = instance_address(node);
    run_ids_[address] = ServerConnection(target_.at(address)).info("server")["run_id"];
  }
}

void ClientMove::check_old_servers() const {
  ServerConnection target(target_);
  for (const ConnectionOptions& options : old_servers_) {
    ServerConnection redis(options);
    redis.call({"CLIENT", "KILL", "ADDR", "none"});
    require_same_logins(redis, target);
  }
}

// No failover can reach the quorum of the trial. The sentinels ignore a hello without fields.
void ClientMove::rehearse() const {
  const std::string trial = "capstan-import-check-" + group_.name();
  const auto remove = [&](const ConnectionOptions& sentinel) {
    ServerConnection(sentinel).call({"SENTINEL", "REMOVE", trial});
  };
  const auto add = [&](const ConnectionOptions& sentinel) {
    ServerConnection(sentinel).call_together(
        {{"SENTINEL", "MONITOR", trial, leader_.host, std::to_string(leader_.port), "1000000"},
         user_->login_command(trial),
         {"PUBLISH", kHelloChannel, ""},
         {"SENTINEL", "RESET", literal_pattern(trial)}});
  };
  try_each(group_.sentinels(), remove);  // a killed import may have left it
  try {
    const std::string failures = try_each(group_.sentinels(), add);
    if (!failures.empty()) throw std::runtime_error("every sentinel must accept the target (" + failures + ")");
    await_monitoring(trial, 0);
  } catch (const std::runtime_error&) {
    try_each(group_.sentinels(), remove);
    throw;
  }
  const std::string failures = try_each(group_.sentinels(), remove);
  if (!failures.empty()) throw std::runtime_error("SENTINEL REMOVE " + trial + " has failed (" + failures + ")");
}

// A client may get the old address just before the switch, and connect just after the first CLIENT KILL.
void ClientMove::run() {
  constexpr int kInfoPeriodS = 10;  // a sentinel finds the other nodes with its next INFO, which RESET does not hasten
  user_->keep();
  const int64_t epoch = group_.current_epoch() + 1;
  const std::string failures =
      try_each(group_.sentinels(), [&](const ConnectionOptions& sentinel) { switch_master(sentinel, epoch); });
  close_old_connections();
  if (!failures.empty()) throw std::runtime_error("a sentinel still names the source (" + failures + ")");
  std::this_thread::sleep_for(std::chrono::milliseconds(500));
  close_old_connections();
  await_monitoring(group_.name(), kInfoPeriodS);
}

// A sentinel adopts a hello with a higher epoch as it adopts a failover: it keeps its settings, and publishes
// +switch-master, which some libraries wait for. RESET makes it forget the hello's sender, and the old servers, which
// it would turn into replicas of the target.
void ClientMove::switch_master(const ConnectionOptions& sentinel, int64_t epoch) const {
  const std::string hello = absl::StrFormat("127.0.0.1,%d,%040d,%d,%s,%s,%d,%d", sentinel.port, 0, epoch, group_.name(),
                                            leader_.host, leader_.port, epoch);
  ServerConnection(sentinel).call_together({user_->login_command(group_.name()),
                                            {"PUBLISH", kHelloChannel, hello},
                                            {"SENTINEL", "RESET", literal_pattern(group_.name())}});
}

void ClientMove::await_monitoring(const std::string& name, int extra_s) const {
  const int64_t deadline_ms = monotonic_ms() + int64_t{target_.timeout_s + extra_s} * 1000;
  for (const ConnectionOptions& options : group_.sentinels()) {
    for (ServerConnection sentinel(options); !monitors_all_nodes(sentinel, name);) {
      if (monotonic_ms() >= deadline_ms) {
        throw std::runtime_error(
            "the sentinel " + options.address() + " does not reach the target's nodes, such as " + leader_.address() +
            (target_.tls ? " with" : " without") +
            " TLS. Check its tls-replication, and for host names its resolve-hostnames and announce-hostnames");
      }
      std::this_thread::sleep_for(std::chrono::milliseconds(20));
    }
  }
}

// A sentinel has the run ID from the node's INFO.
bool ClientMove::monitors_all_nodes(ServerConnection& sentinel, const std::string& name) const {
  Json instances = sentinel.call_for_rows({"SENTINEL", "SLAVES", name});
  instances.push_back(to_object(sentinel.call({"SENTINEL", "MASTER", name})));
  std::map<std::string, std::string> seen;
  for (const Json& instance : instances) seen[instance_address(instance)] = instance.at("runid");
  return std::ranges::includes(seen, run_ids_);
}

void ClientMove::close_old_connections() const {
  const std::string failures = try_each(old_servers_, [](const ConnectionOptions& redis) {
    ServerConnection(redis).call_together({{"CLIENT", "KILL", "TYPE", "normal"}, {"CLIENT", "KILL", "TYPE", "pubsub"}});
  });
  if (!failures.empty()) print_warning("clients may still be connected to Redis (" + failures + ")");
}

}  // namespace capstan::tools
