// A node's role for a shard of which it has no replica: it stores hints and delivers them, and it takes blind writes
// while no home replica is reachable. Belongs to the shard's worker.
#pragma once

#include <memory>
#include <utility>
#include <vector>

#include "base/random.h"
#include "quorum/quorums/hint_delivery.h"
#include "quorum/quorums/hint_sender.h"
#include "quorum/quorums/home_monitor.h"
#include "server/replication/shard_status.h"
#include "server/shard/quorums/blind_writer.h"
#include "server/shard/quorums/hint_store.h"
#include "server/shard/quorums/quorum_links.h"

namespace capstan {

class FallbackNode {
 public:
  // The references outlive the object.
  FallbackNode(const QuorumLinks& links, const QuorumSettings& settings, HintStore& hints, uint64_t seed);

  const HomeMonitor& homes() const { return homes_; }
  // Makes one record of the blind commands that `evaluate` runs, and returns the end of this node's log. The message of
  // an error, also of one from `evaluate`, is for the client; nothing was written then.
  Result<Dot> write(int64_t wall_ms, absl::FunctionRef<Result<>(Evaluation&)> evaluate);
  // The round that makes the writes so far durable here.
  QuorumRound next_round() const { return durable_round_ + 1; }
  bool has_stored(QuorumRound round) const { return durable_round_ >= round; }
  // This node's own writes, for other fallback nodes.
  HintSender::Backlog backlog() const { return {durable_round_, written_, settled_}; }
  RecordRun read(Dot first, uint64_t max_bytes) const { return hints_->read(first, max_bytes); }

  // A malformed message fails the reader. Unknown kinds are ignored.
  void receive(NodeIndex from, std::string_view kind, WordReader& in);
  void link_changed(NodeIndex node);
  void nodes_changed();
  // Once per loop iteration.
  void flush(int64_t now_ms);
  void describe(QuorumReport& report) const;

 private:
  uint64_t room() const;
  void home_heard(NodeIndex node);
  void receive_hints(NodeIndex from, HintBatch batch);
  void deliver(NodeIndex node, const RecordRun& run) const;
  Clock obsolete_hints();

  const QuorumLinks& links_;
  const QuorumSettings& settings_;
  HintStore* const hints_;
  HintDelivery delivery_;
  HomeMonitor homes_{links_.nodes};
  std::vector<std::pair<NodeIndex, uint64_t>> unanswered_;  // staged batches: sender and id
  Clock settled_;
  int64_t next_cleanup_ms_ = INT64_MIN;

  Random random_;
  HybridClock clock_;
  std::unique_ptr<BlindWriter> writer_;  // nullptr: the next blind write begins a new log
  Clock written_;                        // the ends of this node's logs that still have hints here
  QuorumRound durable_round_ = 0;
};

}  // namespace capstan
