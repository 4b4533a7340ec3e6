#include "simulation/fault_injector.h"

#include <algorithm>

#include "server/process/log.h"

namespace capstan {
namespace {

void delete_log_history(const SimulatedNode& node) {
  for (const std::string& path : node.disk->files().paths()) {
    if (path.contains("/history/")) CHECK(node.disk->files().unlink(path).ok());
  }
}

}  // namespace

void FaultInjector::log(const std::string& event) const {
  log_info(std::to_string(cluster_.now() / consensus::kMillisecond) + " ms: " + event);
}

void FaultInjector::begin() {
  cluster_.set_crash_point([this](SimulatedNode& node) {
    if (!random_.chance(0.0005)) return;
    const lmdb_store::Journal& journal = node.process->node().owner(cluster_.any_shard(random_)).journal();
    if (journal.end() != journal.written()) crash(node, false);
  });
}

void FaultInjector::step() {
  disturb_nodes();
  disturb_network();
}

void FaultInjector::end() {
  log("the faults end");
  cluster_.set_crash_point({});
  cluster_.heal();
  for (SimulatedNode& node : cluster_.nodes()) {
    node.disk->fail_commits(0, 0);
    if (!node.process && node.map) cluster_.start(node);
  }
}

// ---- machines

void FaultInjector::crash(SimulatedNode& node, bool power_fails) {
  log(node.name + (power_fails ? " loses power " : " crashes ") + cluster_.describe());
  const bool loses_writes = power_fails && cluster_.options().settings.append_fsync != Fsync::kAlways;
  std::vector<bool> had_replica;
  for (ShardMonitor& monitor : witnesses_.monitors) {
    had_replica.push_back(node.member(monitor.id()) != nullptr);
    monitor.will_crash(node, power_fails);
  }
  cluster_.crash(node);
  for (ShardId shard = 0; shard < cluster_.shards(); ++shard)
    witnesses_.workloads[shard].node_crashed(node, loses_writes && had_replica[shard]);
  if (power_fails) node.disk->lose_power();
  ++statistics_.crashes;
  statistics_.power_losses += power_fails;
}

void FaultInjector::lose_disk(SimulatedNode& node) {
  log(node.name + " loses its disk");
  cluster_.replace_disk(node);
  for (ShardMonitor& monitor : witnesses_.monitors) monitor.lost_disk(node);
  for (QuorumWorkload& workload : witnesses_.workloads) workload.node_crashed(node, true);
  ++statistics_.lost_disks;
}

// The node may find that the only other holder of its lost writes is unreachable.
void FaultInjector::restart(SimulatedNode& node) {
  cluster_.start(node);
  if (!weak_ || random_.chance(0.7)) return;
  const SimulatedNode& isolated = cluster_.any_node(random_);
  log("only " + isolated.name + " is isolated");
  cluster_.heal();
  cluster_.isolate(isolated);
}

void FaultInjector::disturb_running(SimulatedNode& node) {
  const ShardId shard = cluster_.any_shard(random_);
  GroupMember* const member = node.member(shard);
  if (random_.chance(0.001)) {
    crash(node, random_.chance(0.5));
    if (cluster_.may_lose_disk(node) && random_.chance(0.5)) lose_disk(node);
  } else if (random_.chance(0.005 * cluster_.shards())) {
    cluster_.interrupt(node).shard(shard).checkpoint([](const Result<>&) {});
  } else if (random_.chance(witnesses_.monitors[shard].rebuilding(node) ? 0.05 : 0.0005)) {
    node.disk->fail_commits(random_.below(4), 1);
  } else if (random_.chance(0.002 * cluster_.shards()) && member != nullptr && member->serves()) {
    cluster_.interrupt(node);
    static_cast<void>(member->transfer(cluster_.any_node(random_).name, boot_ns()));
  }
}

void FaultInjector::disturb_nodes() {
  constexpr int64_t kWallJumpMs = 3'600'000;  // less than any TTL of the workload
  if (weak_ && random_.chance(cluster_.options().elastic ? 0.00005 : 0.0003)) {
    for (SimulatedNode& node : cluster_.nodes()) {
      if (node.process) crash(node, true);
    }
  }
  SimulatedNode& node = cluster_.any_node(random_);
  if (node.process) {
    if (cluster_.now() / (1000 * consensus::kMillisecond) % 3 == 2) delete_log_history(node);
    disturb_running(node);
  } else if (node.map && random_.chance(0.02)) {
    restart(node);
  }
  if (random_.chance(0.002)) node.wall_offset_ms = random_.between(-kWallJumpMs, kWallJumpMs);
  node.most_wall_offset_ms = std::max(node.most_wall_offset_ms, node.wall_offset_ms);
}

// ---- the network

// Either random directions are cut, or the nodes are split into two sides: at random, or a shard's replicas from the
// other nodes.
void FaultInjector::disturb_network() {
  if (!random_.chance(0.006)) return;
  cluster_.heal();
  // A move needs all its replicas at once.
  if (random_.chance(cluster_.options().elastic ? 0.9 : 0.6)) return log("the network heals");
  const ShardId shard = cluster_.any_shard(random_);
  const bool splits = random_.chance(0.5);
  const bool by_role = cluster_.homes(shard).size() < cluster_.nodes().size() && random_.chance(0.5);
  const uint64_t sides = random_.next();
  const auto side = [&](const SimulatedNode& node) {
    return by_role ? node.is_home(shard) : (sides >> node.index & 1) != 0;
  };
  std::string event = "cut:";
  for (const SimulatedNode& from : cluster_.nodes()) {
    for (const SimulatedNode& to : cluster_.nodes()) {
      if (&from == &to || (splits ? side(from) == side(to) : random_.chance(0.75))) continue;
      cluster_.cut(from.index, to.index);
      event += " " + from.name + ">" + to.name;
    }
  }
  log(event);
}

}  // namespace capstan
