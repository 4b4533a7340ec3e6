// Machines that run SimulatedProcess, with their clocks and the network between them, all driven by one seed.
// Raft messages may be lost or reordered. All other messages use links that keep their order, stall during a partition
// and lose their contents when they break. Only one cluster may exist at a time, because it replaces the clocks.
#pragma once

#include <deque>

#include "base/simulated_time.h"
#include "consensus/testing/journal_testing.h"
#include "server/testing/simulated_process.h"

namespace capstan {

struct SimulatedNode {
  unsigned index = 0;
  std::string name;
  bool home = false;                            // it holds a replica
  consensus::PeerId peer = consensus::kNoPeer;  // changes with the disk
  cluster::MapSnapshot map;                     // the stored one; nullptr before the node joins and after it has left
  std::unique_ptr<SimulatedDisk> disk;
  std::unique_ptr<SimulatedProcess> process;  // nullptr while the node is down
  double clock_rate = 1;
  consensus::Time clock_offset = 0;
  int64_t wall_offset_ms = 0;

  // Returns nullptr if the node is down or holds no replica.
  GroupMember* member() const { return process ? process->shard().member() : nullptr; }
  lmdb_store::Keyspace& keyspace() const { return process->shard().keyspace(); }
};

// SimulatedProcess::Hooks describes the first four events.
class SimulationObserver {
 public:
  virtual ~SimulationObserver() = default;
  virtual void evaluated(const SimulatedNode&, Shard&, uint64_t /*client*/, std::string_view /*reply*/) {}
  virtual void blocked(uint64_t /*client*/) {}
  virtual void joined(Shard&, const Record&) {}
  virtual void raft_advanced(const SimulatedNode&, Shard&) {}
  virtual void turned(const SimulatedNode&) {}
};

class SimulatedCluster {
 public:
  using Time = consensus::Time;
  struct Options {
    unsigned nodes = 3;
    uint32_t replicas = 3;
    Settings settings;             // without `cluster`
    uint64_t log_bytes = 0;        // Shard::GroupOptions; 0: random at each start, like the other limits
    double failure_detection = 1;  // the chance per step that a dead link is noticed
    double link_delays = 0.02;     // the chance that a link delays a batch of messages by up to 30 ms
    bool elastic = false;          // only the first node founds the cluster, and the map can change
  };

  // Starts the founders. The observer outlives the cluster.
  SimulatedCluster(uint64_t seed, Options options, SimulationObserver& observer);
  SimulatedCluster(const SimulatedCluster&) = delete;
  ~SimulatedCluster();

  const Options& options() const { return options_; }
  Time now() const { return now_; }
  // A node's wall clock is this plus its offset.
  int64_t true_wall_ms() const { return 10'000'000'000 + now_ / consensus::kMillisecond; }
  std::vector<SimulatedNode>& nodes() { return nodes_; }
  // The newest map that a node has adopted.
  const cluster::MapSnapshot& map() const { return map_; }
  // By that map. The preferred leader is the first.
  const std::vector<SimulatedNode*>& homes() const { return homes_; }
  // A random node that leads or thinks so; nullptr if there is none.
  SimulatedNode* any_leader();
  // Switches to the node's clocks and wakes its process. Precondition: the node is up.
  SimulatedProcess& enter(const SimulatedNode& node);
  std::string describe() const;

  // Half a millisecond. With `faults`, syncs are delayed and Raft messages are lost.
  void step(bool faults = false);
  // Returns false if the condition does not hold within a simulated minute.
  [[nodiscard]] bool step_until(absl::FunctionRef<bool()> condition);
  // Steps until the request is answered.
  std::string call(const SimulatedNode& node, SimulatedRequest request);

  // --- faults
  void start(SimulatedNode& node);
  void crash(SimulatedNode& node);
  // Precondition: the node is down.
  void replace_disk(SimulatedNode& node);
  // Cuts one direction.
  void cut(unsigned from, unsigned to) { path(from, to).cut = true; }
  void isolate(const SimulatedNode& node);
  void heal();
  // Is asked in each loop iteration, after messages have left and before the journal is written. It may crash the node.
  void set_crash_point(std::function<void(SimulatedNode&)> crash_point) { crash_point_ = std::move(crash_point); }

 private:
  struct RaftFlight {
    unsigned from, to;
    consensus::Parcel message;
  };
  struct Path {
    bool cut = false;
    std::deque<std::pair<Time, std::string>> stream;  // with the times of arrival
  };

  Path& path(unsigned from, unsigned to) { return paths_[from * nodes_.size() + to]; }
  void set_clocks(const SimulatedNode& node);
  void note_map(const cluster::MapSnapshot& adopted);
  Shard::Options random_limits();
  SimulatedProcess::Hooks hooks_of(const SimulatedNode& node);
  Time arrival(double chance_of_delay);
  void deliver_raft(bool faults);
  void maintain_link(const SimulatedNode& a, const SimulatedNode& b);
  void deliver_stream(const SimulatedNode& from, const SimulatedNode& to);
  void turn(SimulatedNode& node, bool faults);

  Random random_;
  const Options options_;
  SimulationObserver& observer_;
  Time now_ = 1000 * consensus::kMillisecond;
  SimulatedTime clocks_;
  cluster::MapSnapshot map_;
  consensus::PeerId last_peer_ = 0;
  std::vector<SimulatedNode> nodes_;
  std::vector<SimulatedNode*> homes_;
  std::vector<Path> paths_;
  std::multimap<Time, RaftFlight> raft_flights_;
  std::function<void(SimulatedNode&)> crash_point_;
};

}  // namespace capstan
