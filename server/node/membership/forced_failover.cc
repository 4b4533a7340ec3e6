#include "server/node/membership/forced_failover.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>

#include <algorithm>
#include <future>

#include "cluster/net/guest_call.h"
#include "server/execution/executor.h"
#include "server/node/membership/map_agent.h"
#include "server/node/membership/map_startup.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/process/log.h"
#include "server/process/small_files.h"

namespace capstan {

using cluster::ClusterMap;

namespace {

using SurvivorReports = std::map<std::string, SurvivorReport>;

constexpr const char* kForcedFile = "forced";  // exists until the first start without the flag

Error force_refused(const auto&... reason) { return {ErrorCode::kInvalid, absl::StrCat(reason...)}; }
Error force_waits(const auto&... reason) { return {ErrorCode::kNotFound, absl::StrCat("waiting for ", reason...)}; }
void log_force(const auto&... text) { log_warning(absl::StrCat("force-new-cluster: ", text...)); }

Error still_reachable(const std::string& lost, const std::string& from) {
  return force_refused(lost, " is running and reachable from ", from,
                       ", so nothing was changed. If the cluster has leaders, run without the flag, and move the votes "
                       "with CAPSTAN CONFIG SET voter-dcs. Otherwise stop ",
                       lost, ", or name it as a survivor");
}

std::vector<std::string> survivors_of(const Settings& settings) {
  std::vector<std::string> survivors{settings.cluster->me};
  for (const std::string& name : *settings.forced_survivors) {
    if (!std::ranges::contains(survivors, name)) survivors.push_back(name);
  }
  return survivors;
}

// Asks all at once, because a call to a lost machine takes the whole timeout.
Result<> check_others_are_gone(const Settings& settings, const ClusterMap& before, const ClusterMap& after) {
  const Result<cluster::LinksOptions> options = links_options(settings);
  if (!options) return options.error();
  cluster::Nodes nodes = *settings.cluster;
  cluster::update_node_list(nodes, before, *settings.cluster);
  std::map<std::string, std::future<cluster::GuestReply>> calls;
  for (const cluster::Node& other : nodes.all) {
    if (other.removed || after.find(other.name) != nullptr) continue;
    calls[other.name] = std::async(std::launch::async, [&] {
      return cluster::call_as_guest(nodes, *options, other.host, other.cluster_port, fetch_map_request(0));
    });
  }
  for (auto& [name, call] : calls) {
    const cluster::GuestReply reply = call.get();
    if (!reply || reply->size() < 2 || reply->front() != "is") continue;
    const Result<ClusterMap> theirs = ClusterMap::decode((*reply)[1]);
    if (!theirs || theirs->cluster_id == before.cluster_id) return still_reachable(name, nodes.me);
  }
  return {};
}

// Compares the logs as a Raft election does. The newest log has every settled write, so the weak writes that its
// replica lacks are still in the others' logs, and will arrive. Precondition: `nodes` is not empty.
Result<std::string> choose_holder(ShardId id, const std::vector<std::string>& nodes, const SurvivorReports& reports) {
  const auto at = [&](const std::string& node) -> const ReplicaPosition& { return reports.at(node).positions.at(id); };
  const std::string& best = *std::ranges::max_element(nodes, {}, [&](const std::string& node) {
    return std::tuple(at(node).is_usable, at(node).last_term, at(node).last, at(node).is_intact);
  });
  if (!at(best).is_usable) return force_refused(best, "'s replica of shard ", id, " is incomplete");
  for (const std::string& node : nodes) {
    if (at(node).commit > at(best).last) {
      return force_refused(node, " has newer writes of shard ", id, " than ", best,
                           ", but cannot pass them on. To give them up, stop ", node, " and do not name it");
    }
    if (!at(best).weak_writes.covers(at(node).weak_writes))
      return force_waits(node, "'s weak writes of shard ", id, " to reach ", best);
  }
  return best;
}

// Returns the stored successor of `map`. Precondition: each survivor has a report.
Result<ClusterMap> force_map(const Settings& settings, const ClusterMap& map, const std::vector<std::string>& survivors,
                             const SurvivorReports& reports) {
  ClusterMap next = map;
  const Result<cluster::ForcedShards> forced = cluster::force_new_cluster(next, survivors);
  if (!forced) return forced.error();
  for (const ShardId id : forced->without_majority) {
    std::vector<std::string> nodes;
    for (const std::string& node : survivors) {
      if (!reports.at(node).positions.contains(id)) return force_waits("the survivors to pause weak commands");
      if (map.shards.at(id).expects_data_on(node)) nodes.push_back(node);
    }
    const Result<std::string> holder = choose_holder(id, nodes, reports);
    if (!holder) return holder.error();
    cluster::ShardPlacement& shard = next.shards.at(id);
    shard.replicas = shard.next = {{*holder, true, map.shards.at(id).find(*holder)->created}};
  }
  if (Result<> stored = store_map(settings, next); !stored) return force_refused(stored.error().message);
  for (const ShardId id : forced->without_majority) {
    const std::string& holder = next.shards.at(id).replicas[0].node;
    log_force("shard ", id, " continues from ", holder, " at Raft index ", reports.at(holder).positions.at(id).last,
              "; acknowledged writes that had reached no survivor may be lost");
  }
  for (const cluster::MapNode& member : map.nodes) {
    if (next.find(member.name) == nullptr && !was_removed(settings))
      log_force(member.name, " is removed, and can return only with an empty directory");
  }
  return next;
}

Result<> mark_forced(const Settings& settings) { return replace_file(shards_directory(settings), kForcedFile, ""); }

Result<> force_alone(Node& node, ClusterMap& map) {
  const SettingsSnapshot settings = node.settings();
  SurvivorReport own{settings->cluster->me};
  for (const ShardId id : node.slot_table().open_ids())
    own.positions[id] = ReplicaPosition::of(node.owner(id).executor().shards()[id]);
  Result<ClusterMap> next = force_map(*settings, map, {own.node}, {{own.node, own}});
  if (!next) return next.error();
  map = std::move(*next);
  return mark_forced(*settings);
}

}  // namespace

Result<> begin_forced_start(Node& node, ClusterMap& map) {
  const SettingsSnapshot settings = node.settings();
  const std::vector<std::string> survivors = survivors_of(*settings);
  ClusterMap trial = map;
  const Result<cluster::ForcedShards> forced = cluster::force_new_cluster(trial, survivors);
  if (!forced) return forced.error();
  const std::string missing = absl::StrJoin(forced->without_replica, " ");
  if (was_removed(*settings)) {
    log_force("this node was removed from its cluster. It runs alone, only so that you can export its keys",
              missing.empty() ? "" : ". It has no replica of shards ", missing);
    return force_alone(node, map);
  }
  const Result<std::optional<std::string>> repeated = read_file(shards_directory(*settings), kForcedFile);
  if (!repeated) return repeated.error();
  if (*repeated && trial.nodes != map.nodes) {
    return force_refused(
        "the previous start had this flag too, and it would now remove further members. Start without "
        "it. To force the cluster again, add it at the start after that");
  }
  if (survivors.size() == 1 && !missing.empty()) {
    return force_refused("this node has no replica of shards ", missing,
                         ". Name all surviving nodes, as in --force-new-cluster=", survivors[0],
                         ",other; shards that none of them holds will be empty");
  }
  if (Result<> gone = check_others_are_gone(*settings, map, trial); !gone) return gone;
  if (!missing.empty()) log_force("with these survivors, all data is lost in shards ", missing);
  return survivors.size() == 1 ? force_alone(node, map) : Result<>();
}

void end_forced_starts(Node& node) {
  static_cast<void>(current_platform().files().unlink(shards_directory(*node.settings()) + '/' + kForcedFile));
}

ForcedFailover::ForcedFailover(Node& node, cluster::PeerLinks& links, MapAgent& agent, SurvivorReporter& reporter)
    : node_(node), links_(links), agent_(agent), reporter_(reporter), survivors_(survivors_of(*node.settings())) {}

void ForcedFailover::tick() {
  constexpr int64_t kRoundMs = 50;
  if (!is_running_ || open_calls_ > 0 || monotonic_ms() < asked_ms_ + kRoundMs || node_.shutting_down()) return;
  const auto survives = [this](const cluster::MapNode& node) { return std::ranges::contains(survivors_, node.name); };
  if (std::ranges::all_of(agent_.map()->nodes, survives)) return finish();
  if (reports_.empty()) return ask_survivors();
  const Result<> ended = end_round();
  reports_.clear();
  if (ended) return;
  is_running_ = ended.error().code == ErrorCode::kNotFound;
  if (std::exchange(logged_, ended.error().message) == ended.error().message) return;
  log_force(is_running_ ? "" : "refused: ", logged_);
}

void ForcedFailover::ask_survivors() {
  asked_ms_ = monotonic_ms();
  reports_[survivors_[0]] = reporter_.report(pause_in_);
  const std::vector<std::string> request{std::string(kSurvivorMessage), "1", std::to_string(agent_.map()->cluster_id),
                                         std::to_string(pause_in_)};
  for (const std::string& name : survivors_) {
    if (!links_.connected(name)) continue;  // the new map will need the link
    const cluster::Node& peer = *links_.nodes().find(name);
    cluster::Endpoint to{peer.host, peer.cluster_port};
    if (failed_calls_[name] % 2 == 0)
      to = announced_endpoint(peer, node_.members().snapshot()->find(name).announcement).value_or(to);
    ++open_calls_;
    links_.call(to.host, to.port, request, [this, name](const cluster::GuestReply& reply) {
      --open_calls_;
      const auto report = reply && !reply->empty() ? from_bytes<SurvivorReport>(reply->front()) : std::nullopt;
      if (report && report->node == name) reports_[name] = *report;
      if (!reports_.contains(name)) ++failed_calls_[name];
    });
  }
}

Result<> ForcedFailover::check_reports() const {
  for (const auto& [name, report] : reports_) {
    for (const std::string& peer : report.connected) {
      if (!std::ranges::contains(survivors_, peer)) return still_reachable(peer, name);
    }
  }
  for (const std::string& name : survivors_) {
    if (!reports_.contains(name))
      return force_waits(name, " to answer. Start it. If it is lost, start this node again without naming it");
    if (reports_.at(name).epoch != agent_.map()->epoch) return force_waits(name, " to have the same cluster map");
    // Two nodes might choose different replicas, and each would delete the other's choice.
    if (reports_.at(name).is_forcing && name < survivors_[0]) return force_waits(name, ", which has the flag too");
  }
  // The pause must last until the new map has arrived.
  return monotonic_ms() - asked_ms_ < SurvivorReporter::kPauseMs / 2 ? Result<>() : force_waits("faster answers");
}

Result<> ForcedFailover::end_round() {
  Result<> ready = check_reports();
  pause_in_ = ready ? agent_.map()->epoch : 0;
  if (!ready) return ready;
  Result<ClusterMap> next = force_map(*node_.settings(), *agent_.map(), survivors_, reports_);
  if (!next) return next.error();
  finish();
  return agent_.offer(std::move(*next));
}

void ForcedFailover::finish() {
  is_running_ = false;
  if (const Result<> marked = mark_forced(*node_.settings()); !marked) log_force(marked.error().message);
}

}  // namespace capstan
