// Sends STRONG requests, and records each shard's part of them in that shard's history (simulation_checks.h checks
// the histories). It checks the routing itself:
//   - only the shards of a request's keys evaluate it, and none if it is refused with CROSSSLOT;
//   - a client gets what the shard replied, or for a split command the join of the parts' replies;
//   - an error of a split command is that of a part, and is UNCERTAIN if any part's is.
#pragma once

#include <deque>

#include "simulation/request_source.h"
#include "simulation/shard_monitor.h"

namespace capstan {

class StrongWorkload {
 public:
  // The references outlive the workload. It must not be destroyed while requests are unanswered.
  StrongWorkload(SimulatedCluster& cluster, std::deque<ShardMonitor>& monitors, SimulationStatistics& statistics)
      : cluster_(cluster), monitors_(monitors), statistics_(statistics) {}

  size_t sent() const { return requests_.size(); }
  size_t unanswered() const { return unanswered_; }
  // The first one; empty if there is none.
  const std::string& violation() const { return violation_; }

  // Precondition: the node is up. A negative timeout stands for the default.
  void send(const SimulatedNode& node, PlannedRequest plan, int64_t timeout_ms);
  // As in SimulationObserver. The clients of other workloads are ignored.
  void evaluated(const SimulatedNode& node, Shard& shard, uint64_t client, std::string_view reply);
  void blocked(ShardId shard, uint64_t client);

 private:
  using Operation = SimulationHistory::Operation;
  // Each has a connection of its own, whose id is the request's number, from 1.
  struct Request {
    PlannedRequest plan;
    const SimulatedNode* entry_node;
    std::map<ShardId, size_t> operations;  // positions in the shards' histories
  };

  Operation* find_operation(const Request& request, ShardId shard);
  void answered(const Request& request, const SimulatedReply& reply);
  void split_command_answered(const Request& request, const SimulatedReply& reply);
  void part_answered(const Request& request, ShardId shard, const SimulatedReply& reply);
  void fail(const Request& request, const std::string& violation);

  SimulatedCluster& cluster_;
  std::deque<ShardMonitor>& monitors_;
  SimulationStatistics& statistics_;
  std::deque<Request> requests_;
  size_t unanswered_ = 0;
  std::string violation_;
};

}  // namespace capstan
