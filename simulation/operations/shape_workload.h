// Clients that send the request shapes of the OperationsTable at all levels and with all options, and the check of what
// became of them. It assumes that no fault destroys an acknowledged write.
#pragma once

#include <deque>

#include "simulation/connections/findings.h"
#include "simulation/machines/simulated_cluster.h"
#include "simulation/operations/operations_table.h"

namespace capstan {

class ShapeWorkload {
 public:
  // The references outlive the object, and all nodes crash before its end. Clients have ids from kFirstClient on.
  ShapeWorkload(uint64_t seed, const OperationsTable& table, SimulatedCluster& cluster, Findings& findings)
      : random_(seed), table_(table), cluster_(cluster), findings_(findings) {}

  static constexpr uint64_t kFirstClient = 1'000'000;

  // Call it before each step of the cluster. Without `sends`, it only repeats requests that have an ID.
  void step(bool sends);
  bool is_idle() const;
  uint64_t acknowledged() const { return acknowledged_; }
  // The writes that were sent so far may be gone.
  void allow_losses() { first_kept_ = requests_.size(); }
  // Reads the effects in the first `databases`. Precondition: is_idle(), and weak writes have settled.
  void check(const SimulatedNode& node, Database databases);

 private:
  enum class Result : uint8_t { kOpen, kApplied, kRefused, kUnknown };
  struct Request {
    const OperationsTable::Entry* shape = nullptr;
    std::string id = {};
    std::string level = {};
    CommandWords option = {};
    std::array<std::string, 2> tags = {};
    Result result = Result::kOpen;
    bool is_prepared = false;  // `before` or `beside` was acknowledged
    std::string replies = {};  // of all attempts

    bool has_id() const { return !option.empty() && option[0] == "ID"; }
  };
  struct Client {
    const SimulatedNode* node = nullptr;  // nullptr: it has to connect
    uint64_t id = 0;
    size_t unanswered = 0;
    std::string token = {};
  };
  using OnReply = std::function<void(const std::string&)>;

  bool connect(Client& client);
  void send_burst(Client& client);
  void send_request(Client& client, Request& request);
  void send(
      Client& client, CommandWords words, OnReply on_reply = [](const std::string&) {});
  CommandWords expand(const Request& request, const CommandWords& words) const;
  void note_reply(Request& request, const std::string& reply);
  void judge(const Request& request, bool may_be_lost, std::span<const std::string> reads);

  Random random_;
  const OperationsTable& table_;
  SimulatedCluster& cluster_;
  Findings& findings_;
  std::array<Client, 6> clients_;
  Client helper_;  // for `beside`
  uint64_t last_client_ = kFirstClient;
  std::deque<Request> requests_;
  std::vector<Request*> repeated_;
  size_t first_kept_ = 0;
  uint64_t acknowledged_ = 0;
};

}  // namespace capstan
