// Clients whose every write can be traced in the final state, from their replies alone. They prefer the slots that are
// moving, and use all three levels:
//   - a key is set once and perhaps deleted once. It must be there unless it was deleted, and must not return;
//   - an increment has a digit of its own in a counter, which shows whether it took effect never, once or twice;
//   - FLUSHDB, during a merge, removes the keys that were set before it and no later ones;
//   - a LOCAL read always finds a key that all replicas had before the first fault.
// Precondition: no fault destroys an acknowledged write.
#pragma once

#include <optional>
#include <span>

#include "simulation/machines/simulated_cluster.h"

namespace capstan {

class UniqueWriteWorkload {
 public:
  struct Coverage {
    // Acknowledged writes. `blind`: to moving slots, by a node without a replica.
    uint64_t local = 0, eventual = 0, strong = 0, blind = 0, deletes = 0, flushes = 0;
    uint64_t local_reads = 0;
    uint64_t paused = 0;  // requests that were sent to closed slots
    bool operator==(const Coverage&) const = default;
  };

  // The references outlive the workload, and the cluster's processes do not.
  UniqueWriteWorkload(uint64_t seed, SimulatedCluster& cluster, std::span<const ShardKeys> ranges, Coverage& coverage)
      : random_(seed), cluster_(cluster), ranges_(ranges), coverage_(coverage) {}

  // Precondition: no faults yet.
  void set_up();
  // Sends one request, through `node` or else through any.
  void send(const SimulatedNode* node = nullptr);
  bool finished() const { return unanswered_ == 0; }
  // The first wrong reply; empty if none.
  const std::string& violation() const { return violation_; }
  // Returns the violation, or an empty string. Precondition: the cluster has healed and converged.
  std::string check();

 private:
  struct Request {
    enum class Fate : uint8_t { kUnknown, kDone, kNoEffect };
    Fate fate = Fate::kUnknown;
    consensus::Time begin = 0;
    consensus::Time end = INT64_MAX;  // if it is done
    std::string description;
  };
  struct Key {
    Database database = 0;
    std::string name;
    std::vector<size_t> writes;  // positions in requests_: one SET, or the increments
    bool is_counter = false;
    std::optional<size_t> deletion;
  };

  const ShardKeys& draw_range();
  Consistency draw_consistency();
  Key& add_key(Database database, const ShardKeys& range, const char* kind);
  void increment(const SimulatedNode& node);
  void remove(const SimulatedNode& node);
  void use_flushed_database(const SimulatedNode& node);
  void read_old_key(const SimulatedNode& node);
  size_t write(const SimulatedNode& node, Database database, CommandWords words, Consistency consistency);
  void note_reply(size_t index, const SimulatedNode& node, const SimulatedRequest& request,
                  const SimulatedReply& reply);
  void submit(const SimulatedNode& node, SimulatedRequest request, const SimulatedProcess::OnReply& on_reply);
  std::string call(Database database, const CommandWords& words);
  std::string check_counter(const Key& key, std::string_view value) const;
  std::string check_key(const Key& key, bool exists) const;

  Random random_;
  SimulatedCluster& cluster_;
  const std::span<const ShardKeys> ranges_;
  Coverage& coverage_;
  SlotRange moving_slots_{0, 0};
  std::optional<ShardKeys> moving_keys_;
  std::vector<std::string> old_keys_;
  std::vector<Key> keys_;
  std::vector<Request> requests_;
  std::vector<size_t> flushes_;    // positions in requests_; the first is of database 1
  uint64_t flushed_transfer_ = 0;  // the last merge that had its chance
  uint64_t last_client_ = uint64_t{1} << 29;
  size_t unanswered_ = 0;
  std::string violation_;
};

}  // namespace capstan
