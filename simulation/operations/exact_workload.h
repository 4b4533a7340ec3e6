// STRONG clients at one node that never fails. Each has its own keys, so it knows every reply in advance: an error, a
// lost write, a doubled one and a wrong order all show.
#pragma once

#include "simulation/connections/findings.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

class ExactWorkload {
 public:
  // The references outlive the object, and the node crashes before its end.
  ExactWorkload(uint64_t seed, SimulatedCluster& cluster, const SimulatedNode& node, Findings& findings)
      : random_(seed), cluster_(cluster), node_(node), findings_(findings) {}

  // Call it before each step of the cluster.
  void step(bool sends);
  // Keys that move to another shard count as changed.
  void stop_watching() { watches_ = false; }
  bool is_idle() const;
  // Precondition: is_idle().
  void check_messages();
  uint64_t answered() const { return answered_; }

 private:
  struct Client {
    size_t unanswered = 0;
    std::map<std::string, int64_t> counts = {};  // by key

    std::string count(const std::string& key, int64_t more) { return std::to_string(counts[key] += more); }
    std::string counted(const std::string& key, int64_t more) { return ':' + count(key, more) + "\r\n"; }
  };

  void send_request(Client& client);
  void send_queue_request(Client& client, const std::string& a, const std::string& b);
  void subscribe();
  void publish(Client& client, const std::string& key);
  void hand_over_element();
  void expect(Client& client, std::vector<CommandWords> commands, std::string reply);

  Random random_;
  SimulatedCluster& cluster_;
  const SimulatedNode& node_;
  Findings& findings_;
  std::array<Client, 8> clients_;  // the first one waits for elements from the second
  uint64_t answered_ = 0;
  bool watches_ = true;
  // A subscriber that may have missed a message is closed, and the next one has another channel.
  uint64_t channel_ = 0;
  bool is_connected_ = false;
  bool is_subscribed_ = false;
  std::set<std::string> awaited_messages_;
  uint64_t tokens_ = 0;
};

}  // namespace capstan
