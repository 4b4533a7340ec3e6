// Machines that run SimulatedProcess, with their clocks and the network between them, all driven by one seed.
// Raft messages may be lost or reordered. All other messages use links that keep their order, stall during a partition
// and lose their contents when they break. Only one cluster may exist at a time, because it replaces the clocks.
#pragma once

#include <deque>
#include <set>

#include "base/simulated_time.h"
#include "consensus/testing/journal_testing.h"
#include "simulation/machines/shard_keys.h"
#include "simulation/machines/simulated_process.h"

namespace capstan {

inline const std::string kSimulatedDirectory = "/dev/null/data";

struct SimulatedNode {
  unsigned index = 0;
  std::string name;
  std::set<ShardId> placed;                     // the shards of which the newest map makes it a home
  consensus::PeerId peer = consensus::kNoPeer;  // changes with the disk
  cluster::MapSnapshot map;                     // the stored one; nullptr before the node joins and after it has left
  std::unique_ptr<SimulatedDisk> disk;
  std::unique_ptr<SimulatedProcess> process;  // nullptr while the node is down
  double clock_rate = 1;
  consensus::Time clock_offset = 0;
  consensus::Time sync_time = 0;  // of its journals; needs Options::slow_disks
  double flush_chance = 0.1;      // that a flush job ends in a step
  int64_t wall_offset_ms = 0;
  int64_t most_wall_offset_ms = 0;  // so far
  bool is_upgraded = false;         // from Options::first_protocol to the newest, at its next start
  bool has_joined = false;          // its disk began with a map, as after `cluster join`

  cluster::Node address() const { return {name, name, 7000, 17000}; }
  bool is_home(ShardId shard = 0) const { return placed.contains(shard); }
  // Returns nullptr if the node is down or holds no replica.
  GroupMember* member(ShardId shard = 0) const {
    const Shard* const open = process ? process->find_shard(shard) : nullptr;
    return open != nullptr ? ShardProbe::member(*open) : nullptr;
  }
  lmdb_store::Keyspace& keyspace(ShardId shard = 0) const { return process->shard(shard).keyspace(); }
};

// SimulatedProcess::Hooks describes the first four events. While a node recovers, its `process` is still nullptr.
class SimulationObserver {
 public:
  virtual ~SimulationObserver() = default;
  virtual void evaluated(const SimulatedNode&, Shard&, uint64_t /*client*/, std::string_view /*reply*/) {}
  virtual void blocked(ShardId, uint64_t /*client*/) {}
  virtual void failed(uint64_t /*client*/) {}
  virtual void joined(const SimulatedNode&, Shard&, const Record&) {}
  virtual void turned(const SimulatedNode&) {}
};

// For messages.
std::string describe_transfer(const cluster::SlotTransfer& transfer);

class SimulatedCluster {
 public:
  using Time = consensus::Time;
  struct Options {
    unsigned nodes = 3;
    uint32_t replicas = 3;         // 0: one node without a cluster
    Settings settings;             // without `cluster`; `shards` is the initial number of shards
    uint64_t log_bytes = 0;        // Shard::GroupOptions; 0: random at each start, like the other limits
    bool small_limits = true;      // false: the default limits for memory, flushes and logs, which run faster
    double failure_detection = 1;  // the chance per step that a dead link is noticed
    double link_delays = 0.02;     // the chance that a link delays a batch of messages by up to 30 ms
    bool elastic = false;          // nodes join and leave
    SimulatedProcess::Mutation mutation;
    unsigned founders = 1;  // of an elastic cluster
    // False: the test has switched on RoutingMutant::kConfinesAllRequests, and replies to split commands have parts.
    bool has_transactions = true;
    ProtocolVersion first_protocol = kNewestProtocol;
    bool slow_disks = false;        // SimulatedNode::sync_time may be set
    Time fixed_delay = 0;           // of every message between nodes; 0: the delays are random
    int64_t link_bytes_per_ms = 0;  // of each link's ordered lane; 0: no limit
    // If there are any, the nodes take only `shards` and `io_threads` from `settings`, and CONFIG SET works.
    std::vector<std::pair<std::string, std::string>> directives = {};
    std::vector<std::string> zones = {};  // by node, or empty
    std::vector<std::string> cluster_lines = {};
    uint64_t disk_bytes = 0;  // of each node; 0: no limit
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
  const std::vector<SimulatedNode*>& homes(ShardId shard = 0) const { return homes_.at(shard); }
  // These four go by the initial shards.
  uint32_t shards() const { return options_.settings.shards; }
  const ShardKeys& keys(ShardId shard) const { return keys_[shard]; }
  const std::vector<ShardKeys>& keys_by_shard() const { return keys_; }
  // Draws no number if there is one shard.
  ShardId any_shard(Random& random) const { return shards() == 1 ? 0 : static_cast<ShardId>(random.below(shards())); }
  SimulatedNode& any_node(Random& random) { return nodes_[random.below(nodes_.size())]; }
  // A random node that leads or thinks so; nullptr if there is none.
  SimulatedNode* any_leader(ShardId shard = 0);
  // Switches to the node's clocks and disk. Precondition of both: the node is up.
  SimulatedProcess& enter(const SimulatedNode& node);
  // The same, for a caller that bypasses the sockets. It wakes all workers and shards.
  SimulatedProcess& interrupt(const SimulatedNode& node);
  std::string describe() const;
  // A hash of all messages and evaluated replies so far, with their times and nodes.
  uint64_t trace() const { return trace_; }
  // Returns the size of the largest message about writer logs since the last call.
  size_t take_largest_message() { return std::exchange(largest_message_, 0); }

  struct Traffic {
    double messages = 0;
    double bytes = 0;
  };
  // Between all nodes, since the last call. A batch is one message.
  Traffic take_traffic() { return std::exchange(traffic_, {}); }

  // Half a millisecond. With `faults`, syncs are delayed and Raft messages are lost.
  void step(bool faults = false);
  // Returns false if the condition does not hold within a simulated minute.
  [[nodiscard]] bool step_until(absl::FunctionRef<bool()> condition);
  // Steps until the request is answered.
  std::string call(const SimulatedNode& node, SimulatedRequest request);

  // Starts the nodes that have joined, and stops those that have left.
  void follow_membership();

  // --- faults
  void start(SimulatedNode& node);
  void crash(SimulatedNode& node);
  // Every shard would keep its STRONG writes and regain its majority.
  bool may_lose_disk(const SimulatedNode& node) const;
  // Precondition: the node is down.
  void replace_disk(SimulatedNode& node);
  // Cuts one direction.
  void cut(unsigned from, unsigned to) { path(from, to).cut = true; }
  void isolate(const SimulatedNode& node);
  void heal();
  // These three end by themselves. The first two hold back the messages on a link, and the third loses the node's Raft
  // messages of one shard.
  void stall(const SimulatedNode& a, const SimulatedNode& b, Time duration);
  void stall_one_way(const SimulatedNode& from, const SimulatedNode& to, Time duration) {
    path(from.index, to.index).stalled_until = now_ + duration;
  }
  void mute(const SimulatedNode& node, ShardId shard, Time duration) {
    muted_until_[{node.index, shard}] = now_ + duration;
  }
  // Is asked in each loop iteration, after messages have left and before the journal is written. It may crash the node.
  void set_crash_point(std::function<void(SimulatedNode&)> crash_point) { crash_point_ = std::move(crash_point); }

 private:
  struct RaftFlight {
    unsigned from, to;
    ShardId shard;
    bool is_batch_item;
    std::string bytes;
  };
  struct Path {
    bool cut = false;
    Time stalled_until = 0;
    std::deque<std::pair<Time, std::string>> stream;  // with the times of arrival
  };

  Path& path(unsigned from, unsigned to) { return paths_[from * nodes_.size() + to]; }
  void switch_to(const SimulatedNode& node);
  Settings settings_of(const SimulatedNode& node) const;
  void add_cluster(Settings& settings, const SimulatedNode& node) const;
  void install(SimulatedNode& node, const cluster::Document& document);
  void follow_map(SimulatedNode& node);
  void note_map(const cluster::MapSnapshot& adopted);
  bool survives_lost_disk(ShardId shard, const SimulatedNode& node) const;
  std::function<void(Shard::Options&)> random_limits();
  SimulatedProcess::Hooks hooks_of(const SimulatedNode& node);
  void add_to_trace(const SimulatedNode& node, std::initializer_list<uint64_t> event);
  Time arrival(double chance_of_delay);
  bool is_muted(unsigned node, ShardId shard) const;
  SimulatedLinks& links_of(const SimulatedNode& node);
  void send(const SimulatedNode& from, unsigned to, std::string_view messages);
  void deliver(const SimulatedNode& from, const SimulatedNode& to, std::string_view messages);
  void answer_guest_calls(const SimulatedNode& node);
  void deliver_raft(bool faults);
  void maintain_link(const SimulatedNode& a, const SimulatedNode& b);
  void deliver_stream(const SimulatedNode& from, const SimulatedNode& to);
  void turn(SimulatedNode& node, unsigned worker);

  Random random_;
  const Options options_;
  SimulationObserver& observer_;
  Time now_ = 1000 * consensus::kMillisecond;
  SimulatedTime clocks_;
  cluster::MapSnapshot map_;
  consensus::PeerId last_peer_ = 0;
  std::vector<SimulatedNode> nodes_;
  std::map<ShardId, std::vector<SimulatedNode*>> homes_;
  std::vector<ShardKeys> keys_;  // by shard
  std::vector<Path> paths_;
  std::multimap<Time, RaftFlight> raft_flights_;
  std::map<std::pair<unsigned, ShardId>, Time> muted_until_;  // by node and shard
  std::function<void(SimulatedNode&)> crash_point_;
  uint64_t trace_ = 0;
  Traffic traffic_;
  size_t largest_message_ = 0;
};

}  // namespace capstan
