// Splits the shards that exceed shard-split-size, the largest first (docs/reference/cluster.md, "Automatic splits").
// The reported size only nominates a shard: its keys are measured before a split begins. It acts at the leader of shard
// 0, or on a single node. Belongs to worker 0.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "server/execution/resharding/step_sender.h"

namespace capstan {

class Node;

class AutoSplitter {
 public:
  explicit AutoSplitter(Node& node);

  // About ten times a second.
  void tick(int64_t now_ms);

 private:
  struct Candidate {
    ShardId shard = 0;
    SlotRange slots;
    uint64_t bytes = 0;  // as reported
  };
  struct Measurement : Candidate {
    std::vector<uint64_t> by_slot = std::vector<uint64_t>(kSlots);
    std::optional<uint64_t> position = 0;  // nullopt: done
  };
  // The shard could not be split. It is tried again at that time, or once it has grown or has other slots.
  struct Refusal : Candidate {
    int64_t until_ms = 0;
  };

  void follow_operator(int64_t now_ms);
  bool may_split(int64_t now_ms) const;
  std::optional<Candidate> largest_candidate(int64_t now_ms) const;
  void measure();
  void take_sizes(const TransferReply* reply);
  void conclude(const Measurement& measured, int64_t now_ms);

  Node& node_;
  StepSender sender_;
  uint64_t limit_ = 0;
  uint64_t undone_splits_ = 0;
  int64_t paused_until_ms_ = 0;
  std::optional<Measurement> measurement_;
  int64_t measure_until_ms_ = 0;  // in this tick
  bool is_requesting_ = false;
  std::map<ShardId, Refusal> refusals_;
};

}  // namespace capstan
