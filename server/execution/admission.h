// Decides whether a task may be evaluated on this node now: the replica must serve the task's level and be as recent
// as R, AFTER, MAXAGE and SESSION demand, and a write must be able to meet its W. Belongs to the worker.
#pragma once

#include <string>
#include <vector>

#include "server/execution/forwarding/forwarder.h"

namespace capstan {

inline constexpr std::string_view kLostWritesError = "ERR weak writes were lost with their only copy";

enum class QuorumWriteMutant : uint8_t { kNone, kReadsNothing, kIgnoresHeldEntries, kIgnoresLag, kRunsWithoutQuorum };

class Admission {
 public:
  struct Verdict {
    // kWait: the task will run on this node later. kForward: only another node can run it.
    enum class Kind : uint8_t { kRun, kWriteBlindly, kWait, kForward, kRefuse };
    Kind kind = Kind::kRun;
    std::string error;  // of kRefuse
  };

  Admission(const ExecutorHost& host, const ShardSet& shards, const SessionTracker& sessions,
            const Forwarder& forwarder, const Timeouts& timeouts)
      : host_(host), shards_(shards), sessions_(sessions), forwarder_(forwarder), timeouts_(timeouts) {}

  // Whether a local client's command needs no task. Precondition: the shard is part of a cluster.
  bool admits_at_once(Shard& shard, const BasicConsistency& consistency, const CommandSpec& spec,
                      uint64_t client) const;
  Verdict check(Task& task);
  // Whether a task that cannot run now has to go to another node.
  bool must_forward(const Task& task) const;
  // Starts the task's quorum read, if it needs one. Pipelined requests call it early to share one round.
  void begin_read(Task& task);
  // Whether the task waits for a leader or a replica, rather than for its turn on a healthy shard.
  bool lacks_replica(const Task& task) const;
  // Returns the error for a task that timed out while it waited.
  std::string timeout_error(Task& task, bool is_overloaded) const;

 private:
  Verdict wait_or_forward(const Task& task) const;
  Verdict check_without_replica(Task& task, Shard& shard) const;
  Verdict check_read_quorum(Task& task, Shard& shard);
  void prepare_write(Task& task, Shard& shard);
  bool gives_up_read(const Task& task, Shard& shard, QuorumStatus::State state) const;
  bool awaits_strong_entry(const Task& task, const Shard& shard) const;
  bool recent_enough(Task& task, Shard& shard) const;

  const ExecutorHost& host_;
  const ShardSet& shards_;
  const SessionTracker& sessions_;
  const Forwarder& forwarder_;
  const Timeouts& timeouts_;
  std::vector<QuorumCoordinator::Key> keys_;  // scratch
};

// "NOREPLICAS 1 of 2 replicas can answer the read"
std::string read_quorum_error(const QuorumTally& tally);
// "NOREPLICAS 1 of 2 replicas can take the write; it was not applied"
std::string write_quorum_error(const QuorumTally& tally);

}  // namespace capstan
