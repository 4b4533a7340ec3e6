#include "tools/import/sentinel_group.h"

#include <algorithm>
#include <set>

#include "base/clock.h"
#include "cluster/net/address.h"

namespace capstan::tools {
namespace {

int64_t config_epoch(const Json& view) { return std::stoll(view.at("config-epoch").get<std::string>()); }

// Returns the sentinel's ID.
std::string require_sentinel_of(ServerConnection& sentinel, const std::string& name) {
  const std::string& address = sentinel.socket().address();
  std::map<std::string, std::string> info = sentinel.info("server");
  if (info["redis_mode"] != "sentinel" && info["server_mode"] != "sentinel")
    throw std::runtime_error(address + " is not a sentinel; with --sentinel, --from needs a sentinel's address");
  std::string names;
  for (const Json& master : sentinel.call_for_rows({"SENTINEL", "MASTERS"})) {
    if (master.at("name") == name) return info["run_id"];
    names += (names.empty() ? "; it monitors " : ", ") + master.at("name").get<std::string>();
  }
  throw std::runtime_error("the sentinel " + address + " has no master named " + name + names);
}

}  // namespace

std::string instance_address(const Json& instance) {
  const int port = std::stoi(instance.at("port").get<std::string>());
  return cluster::host_and_port(instance.at("ip").get<std::string>(), static_cast<uint16_t>(port));
}

SentinelGroup::SentinelGroup(const ConnectionOptions& sentinel, std::string name, const ConnectionOptions& login)
    : name_(std::move(name)), sentinels_{sentinel} {
  try {
    ServerConnection first(sentinel);
    const std::string own_id = require_sentinel_of(first, name_);
    for (const Json& other : first.call_for_rows({"SENTINEL", "SENTINELS", name_})) {
      if (other.at("port") != "0" && other.at("runid") != own_id)
        sentinels_.push_back(sentinel.at(instance_address(other)));
    }
  } catch (const ReplyError& error) {
    if (!error.is(ErrorKind::kUnauthenticated)) throw;
    throw std::runtime_error(std::string(error.what()) + "; give the sentinel's password in REDIS_SENTINEL_AUTH");
  }
  const Json newest = views().front();
  master_ = login.at(instance_address(newest));
  epoch_ = config_epoch(newest);
  std::map<std::string, std::string> info = ServerConnection(master_).info("default");
  if (info.contains("capstan_version"))
    throw std::runtime_error("the sentinels already name a Capstan node, " + master_.address() + ", as the master");
  if (info["role"] != "master")
    throw std::runtime_error("the sentinels' master " + master_.address() + " is a replica; wait for their failover");
  require_no_failover();
}

std::vector<Json> SentinelGroup::ask_all(const char* subcommand) const {
  std::vector<Json> replies;
  std::string failure;
  for (const ConnectionOptions& sentinel : sentinels_) try {
      replies.push_back(ServerConnection(sentinel).call({"SENTINEL", subcommand, name_}));
    } catch (const ConnectionError& error) {
      failure = error.what();
    }
  if (2 * replies.size() > sentinels_.size()) return replies;
  throw std::runtime_error("only " + std::to_string(replies.size()) + " of " + std::to_string(sentinels_.size()) +
                           " sentinels answer, so the others may have chosen another master (" + failure + ")");
}

std::vector<Json> SentinelGroup::views() const {
  std::vector<Json> all = ask_all("MASTER");
  for (Json& view : all) view = to_object(view);
  std::iter_swap(all.begin(), std::ranges::max_element(all, {}, config_epoch));
  return all;
}

int64_t SentinelGroup::current_epoch() const { return config_epoch(views().front()); }

// SENTINEL SLAVES omits replicas with `replica-announced no`, and INFO omits those that are disconnected.
std::vector<ConnectionOptions> SentinelGroup::replicas() const {
  std::set<std::string> addresses;
  addresses.insert_range(replica_addresses_in(ServerConnection(master_).info("replication")));
  for (const Json& rows : ask_all("SLAVES")) {
    for (const Json& row : rows) {
      if (const Json replica = to_object(row); replica.at("port") != "0") addresses.insert(instance_address(replica));
    }
  }
  addresses.erase(master_.address());
  std::vector<ConnectionOptions> found;
  found.reserve(addresses.size());
  for (const std::string& address : addresses) found.push_back(master_.at(address));
  return found;
}

void SentinelGroup::require_no_failover() const {
  const std::vector<Json> all = views();
  if (config_epoch(all.front()) > epoch_) report_failover();
  if (!std::ranges::contains(all, master_.address(), instance_address)) report_failover();
  for (const Json& view : all) {
    if (view.at("flags").get<std::string>().contains("failover_in_progress"))
      throw std::runtime_error("Sentinel is failing " + name_ + " over, so " + master_.address() + " may lack writes");
  }
}

// The import applies no writes while it waits for the sentinel.
void SentinelGroup::watch() try {
  if (monotonic_ms() < next_watch_ms_) return;
  ConnectionOptions sentinel = sentinels_.front();
  sentinel.timeout_s = 1;
  const Json view = to_object(ServerConnection(sentinel).call({"SENTINEL", "MASTER", name_}));
  if (config_epoch(view) > epoch_) report_failover();
} catch (const ConnectionError&) {
  next_watch_ms_ = monotonic_ms() + 30'000;
}

// A sentinel raises the epoch before it names the new master, so the message cannot name that.
void SentinelGroup::report_failover() const {
  throw std::runtime_error("Sentinel has failed " + name_ + " over, so the copy of " + master_.address() +
                           " may lack writes. Start again when all sentinels name the new master");
}

}  // namespace capstan::tools
