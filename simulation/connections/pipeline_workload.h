// Many callers share a few connections, and send STRONG requests without waiting for each other: appends to lists in
// all shards, alone, in MULTI and in scripts, reads, and publications. It checks (docs/reference/ordering.md):
//   - replies come in the order of their requests;
//   - the history is strictly serializable in an order that also keeps the order of each connection;
//   - the writes of a broken connection that took effect are a prefix of those that it sent;
//   - a subscriber gets messages once and in order, and then reads their publisher's earlier writes.
#pragma once

#include <deque>

#include "simulation/connections/findings.h"
#include "simulation/machines/simulated_cluster.h"
#include "simulation/transaction_history.h"

namespace capstan {

class PipelineWorkload {
 public:
  // The references outlive the workload. It must not be destroyed while a node is up.
  PipelineWorkload(uint64_t seed, SimulatedCluster& cluster, Findings& findings);

  // Before each step of the cluster.
  void step();
  bool finished() const;
  // As in SimulationObserver.
  void failed(uint64_t client);
  // Precondition: finished(), and the cluster has healed.
  void check();

 private:
  using Commands = std::vector<CommandWords>;
  // Its id is its position plus one.
  struct SharedConnection {
    const SimulatedNode& node;
    uint64_t id;
    std::vector<size_t> requests;  // positions in history_
    size_t answered = 0;
    bool lost = false;
    // A request that has failed leaves a gap, also if its error has not reached the client.
    bool may_have_gap = false;
    size_t last_message = 0;  // that the subscriber has heard; a position in history_
  };

  SharedConnection* usable(SharedConnection*& slot);
  CommandWords new_append();
  Commands snapshot() const;
  void send_any(SharedConnection& connection, bool may_publish);
  void send(SharedConnection& connection, Commands commands, bool as_script = false);
  void note_reply(SharedConnection& connection, size_t index, bool is_script, const SimulatedReply& reply);
  void subscribe(SharedConnection& connection);
  void hear(const std::string& message);
  void order_requests(const SharedConnection& connection);
  void check_prefix(const SharedConnection& connection, const FinalValues& values);

  Random random_;
  SimulatedCluster& cluster_;
  Findings& findings_;
  std::vector<std::string> logs_;
  std::deque<SharedConnection> connections_;
  std::array<SharedConnection*, 3> open_ = {};
  SharedConnection* subscriber_ = nullptr;
  SharedConnection* subscribers_reader_ = nullptr;
  size_t subscribed_from_ = SIZE_MAX;  // the first request after the subscription's reply
  std::optional<size_t> heard_;        // the publication that the next snapshot follows
  std::vector<ObservedTransaction> history_;
  uint64_t values_ = 0;
  uint64_t events_ = 0;
};

}  // namespace capstan
