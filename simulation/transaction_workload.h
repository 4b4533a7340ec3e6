// Clients of the plain port, who send transactions across shards and weak writes on the keys of transaction_history.h.
// It records their requests for transaction_checks.h. Every sequence of requests uses a new connection to any node.
#pragma once

#include <deque>
#include <functional>
#include <span>

#include "simulation/machines/simulated_cluster.h"
#include "simulation/transaction_history.h"

namespace capstan {

class TransactionWorkload {
 public:
  struct Coverage {
    // STRONG requests by their outcome.
    uint64_t committed = 0, unknown = 0, refused = 0;
    uint64_t watch_passed = 0, watch_failed = 0;
    // Requests with an ID that were sent again after UNCERTAIN, and after their result.
    uint64_t retried = 0, repeated = 0;
    uint64_t session_reads = 0, weak_writes = 0, scripts = 0;
    bool operator==(const Coverage&) const = default;
  };

  // Each of the `ranges` gets keys of every kind; there are at least two. The references outlive the workload, and the
  // cluster's processes do not.
  TransactionWorkload(uint64_t seed, SimulatedCluster& cluster, std::span<const ShardKeys> ranges, Coverage& coverage);

  // Opens the accounts and fills the purses. Precondition: no faults yet.
  void set_up();
  // Call it before each step of the cluster, and before that step's faults.
  void step();
  // The same, but clients only finish what they have begun. Returns true when all have.
  bool finish();

  const std::vector<ObservedTransaction>& history() const { return history_; }
  // Only their commands and fates.
  const std::vector<ObservedTransaction>& weak_writes() const { return weak_writes_; }
  // Reads every key that was used. Precondition: the cluster has healed.
  FinalValues read_final_values();
  // The first wrong reply that was noticed during the run; empty if none.
  const std::string& violation() const { return violation_; }

 private:
  using Commands = std::vector<CommandWords>;
  using OnReply = std::function<void(const SimulatedReply&)>;
  using OnCommit = std::function<void(const ObservedTransaction&)>;
  struct Client {
    RequestId last_id;
    const SimulatedNode* node = nullptr;  // nullptr: not connected
    uint64_t connection = 0;
    bool wrote_weakly = false;
    bool watches = false;
    bool waits = false;
    std::function<void()> next;  // runs in the next step
  };

  // --- commands
  std::string key(size_t range, const std::string& name);
  std::string any_key(const std::string& name) { return key(random_.below(ranges_.size()), name); }
  std::string recent_key(const char* kind, size_t requests_per_key);
  std::pair<std::string, std::string> two_keys(const std::string& name);
  std::string unique_value() { return std::to_string(++values_); }
  CommandWords log_command();
  void add_commands(Commands& commands);
  Commands random_commands();

  // --- sequences of requests
  void begin(Client& client);
  void run_script(Client& client);
  void transfer_with_watch(Client& client, const std::vector<std::string>& accounts);
  void read_own_append(Client& client, const ObservedTransaction& transaction);
  void write_weakly(Client& client, const CommandWords& command, const std::function<void()>& then);
  void transact(Client& client, SimulatedRequest request, const OnCommit& on_commit = {});
  void send_copy(Client& client, const SimulatedRequest& request, size_t index, const OnCommit& on_commit);
  bool note_reply(const Client& client, const SimulatedRequest& request, ObservedTransaction& transaction,
                  const SimulatedReply& reply);

  // --- connections
  bool connect(Client& client);
  void disconnect(Client& client);
  void send(Client& client, SimulatedRequest request, const OnReply& on_reply);
  std::string call(const CommandWords& command);
  void fail(const Commands& commands, const std::string& violation);

  Random random_;
  SimulatedCluster& cluster_;
  const std::span<const ShardKeys> ranges_;
  Coverage& coverage_;
  std::deque<Client> clients_;
  std::deque<Client> weak_clients_;
  std::set<std::string> keys_;  // that were used
  std::vector<ObservedTransaction> history_;
  std::vector<ObservedTransaction> weak_writes_;
  uint64_t connections_ = 0;
  uint64_t values_ = 0;
  uint64_t events_ = 0;
  std::string violation_;
};

}  // namespace capstan
