// Plays a scenario again and again, on a fiber, so that the scenario reads like a program with a blocking client.
#pragma once

#include <deque>
#include <optional>

#include "server/process/fiber.h"
#include "simulation/connections/findings.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

class Actor {
 public:
  using Scenario = void (*)(Actor&);
  using Commands = std::vector<CommandWords>;
  using Future = std::optional<SimulatedReply>;
  struct Client {
    const SimulatedNode& node;
    uint64_t id;
    ListenerKind port;
    bool lost = false;  // all further requests fail
    std::vector<std::string> pushes;
    Database database = 0;
    bool subscribes = false;  // with RESP2; its messages count as pushes
    bool had_error = false;   // also if the error has not reached the client
  };

  // `number` is above 0, and differs between actors. The references outlive the actor.
  Actor(uint64_t seed, uint64_t number, Scenario scenario, SimulatedCluster& cluster, Findings& findings);
  // Precondition: all nodes have crashed.
  ~Actor();

  // Before each step of the cluster. Without `repeats`, it only finishes the current round. Returns true when it has.
  bool step(bool repeats);
  // As in SimulationObserver.
  void note_error(uint64_t client);
  // A crash or partition disturbs the cluster until then.
  void note_fault(consensus::Time until) { calm_from_ = std::max(calm_from_, until); }

  // --- for scenarios; clients and futures last until the end of the round
  Random& random() { return random_; }
  SimulatedCluster& cluster() { return cluster_; }
  uint64_t number() const { return number_; }
  // No node was down or cut off in this round so far.
  bool is_calm() const { return round_began_ > calm_from_; }
  // A new one each time. As a key, it lies in a random slot.
  std::string name(const std::string& kind) { return kind + '-' + std::to_string(++last_number_); }
  Client& connect(const SimulatedNode& node, ListenerKind port = ListenerKind::kPlain);
  Client& connect() { return connect(cluster_.any_node(random_)); }
  Future& send(Client& client, Commands commands, Consistency consistency = {});
  SimulatedReply await(const Future& future);
  SimulatedReply call(Client& client, CommandWords words, Consistency consistency = {}) {
    return await(send(client, {std::move(words)}, std::move(consistency)));
  }
  // Repeats a request with an ID through random nodes until it has a result.
  SimulatedReply call_once(const CommandWords& words, const Consistency& id, ListenerKind port = ListenerKind::kPlain);
  Consistency new_id();
  // In simulated time.
  void sleep(int64_t milliseconds);
  void expect(bool holds, const std::string& promise, const std::string& details = {});
  // The run has ended, and nothing waits any more.
  bool is_cancelled() const { return cancelled_; }

 private:
  void play(Scenario scenario);

  Random random_;
  const uint64_t number_;
  uint64_t last_number_;
  SimulatedCluster& cluster_;
  Findings& findings_;
  std::deque<Client> clients_;
  std::deque<Future> futures_;
  const Future* awaited_ = nullptr;
  consensus::Time wake_at_ = 0;
  consensus::Time round_began_ = 0;
  consensus::Time calm_from_ = 0;
  bool repeats_ = true;
  bool cancelled_ = false;
  Fiber fiber_;
};

}  // namespace capstan
