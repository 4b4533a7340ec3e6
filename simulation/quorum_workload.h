// Simulated clients that keep a connection to one node each. They add unique members to one shard's sets and read the
// sets, at all levels and with random quorums, and check the promises of docs/reference/consistency.md:
//   - with R + W > N, a read returns every write that was acknowledged by home replicas;
//   - a majority read returns the acknowledged STRONG writes;
//   - a connection reads its own writes, across levels and with SESSION;
//   - a write acknowledged at W survives unless W nodes lose data before it settles, and a refused write never appears;
//   - after healing, every connection can use every level again.
// The workloads of different shards number their connections alike, so each connection uses all shards at once.
#pragma once

#include <set>

#include "simulation/machines/simulated_cluster.h"
#include "simulation/simulation_history.h"
#include "simulation/simulation_statistics.h"

namespace capstan {

class QuorumWorkload {
 public:
  // The references outlive the workload. It must not be destroyed while requests are unanswered.
  QuorumWorkload(uint64_t seed, SimulatedCluster& cluster, const SimulationHistory& history, ShardCoverage& coverage);

  // Idle clients send a command, by chance.
  void step();
  // `lost_data`: the node may have lost writes that it had acknowledged.
  void node_crashed(const SimulatedNode& node, bool lost_data);
  // Call these when the cluster has healed and converged. They return the first violation, or an empty string.
  std::string check_history();
  std::string check_availability();

 private:
  static constexpr size_t kMembersPerKey = 16;
  struct Client {
    const SimulatedNode* node;
    uint64_t id;
    bool busy = false;
  };
  struct Request {
    uint64_t client;
    Consistency consistency;
    consensus::Time begin;
    unsigned node = 0;  // that answered
    std::string describe() const;
  };
  struct Write : Request {
    consensus::Time end = INT64_MAX;
    uint32_t copies = 0;       // that the reply promised
    uint32_t home_copies = 0;  // of these
    uint32_t replicas = 0;     // N when it was sent; it never falls
    bool maybe_hinted = false;
    bool refused = false;
    std::set<unsigned> losses;  // nodes that lost data before it settled
    bool must_survive() const { return losses.size() < copies; }
  };

  const std::string& key_of(size_t write) const { return keys_[write / kMembersPerKey]; }
  std::optional<Dot> dot_of(size_t write) const;
  Consistency random_consistency();
  void send_write(Client& client, const Consistency& consistency);
  void send_read(Client& client, const Consistency& consistency, size_t first_write);
  void note_write(size_t index, const SimulatedReply& reply);
  bool must_see(const Request& read, const Write& write) const;
  void check_read(const Request& read, size_t first_write, const SimulatedReply& reply);
  void check_connection(const Client& client);
  void fail(const std::string& violation);

  Random random_;
  const double strong_share_ = random_.chance(0.5) ? 0.5 : 0.02;  // of the commands that are not EVENTUAL
  SimulatedCluster& cluster_;
  const SimulationHistory& history_;
  ShardCoverage& coverage_;
  const uint32_t replicas_;
  uint64_t last_client_ =
      (uint64_t{1} << 30) + (uint64_t{history_.shard} << 20);  // above the simulator's other clients
  std::vector<Client> clients_;
  std::vector<Write> writes_;  // the index is the member
  std::vector<std::string> keys_;
  consensus::Time last_loss_ = 0;
  std::string violation_;
};

}  // namespace capstan
