// Decides which requests of a pipeline may be in flight together. A shard keeps the order of one client's commands, and
// a worker that of its publications. Between these paths, a request waits until the earlier ones are answered
// (docs/consistency.md, "Order within a connection"). A pure value.
#pragma once

#include <cstdint>

#include "server/table/level.h"

namespace capstan {

class EffectOrder {
 public:
  // A target is a shard's id, or one of these.
  static constexpr uint32_t kSeveralShards = UINT32_MAX - 3;
  static constexpr uint32_t kChannels = UINT32_MAX - 2;
  static constexpr uint32_t kServer = UINT32_MAX - 1;

  struct Step {
    uint32_t target = kServer;
    Level level = Level::kStrong;
    bool has_effect = false;
    bool has_script = false;  // it may use any shard, and publish
    bool spans = false;       // a transaction with locks, which bypasses the shards' queues for the client
    int64_t timeout_ms = 0;
    bool is_independent = false;  // of all requests on keys, like PING or MULTI
  };
  struct Rules {
    PipelineOrder order = PipelineOrder::kConnection;
    bool notifies = false;  // writes may cause keyspace notifications
  };

  // False: no request has to wait.
  bool is_active() const { return used_.any() || on_channels_; }
  bool has_spanning_request() const { return spans_; }
  bool has_strong_write_besides(uint32_t target) const { return written_strongly_.any_besides(target); }
  bool must_wait(const Step& next, Rules rules) const;
  // The request is in flight.
  void add(const Step& step, bool notifies) {
    if (step.target == kChannels) on_channels_ = true;
    if (step.target > kSeveralShards) return;
    has_script_ |= step.has_script;
    spans_ |= step.spans;
    used_.add(step.target);
    if (step.level == Level::kStrong) used_strongly_.add(step.target);
    if (step.level == Level::kStrong && step.has_effect) written_strongly_.add(step.target);
    if (may_publish(step, notifies)) publishing_levels_ |= bit(step.level);
  }
  // All requests in flight have been answered.
  void clear() { *this = {}; }

 private:
  // No shard, one, or several.
  class Shards {
   public:
    void add(uint32_t target) { only_ = !any() || only_ == target ? target : kSeveralShards; }
    bool any() const { return only_ != kNoShard; }
    bool any_besides(uint32_t target) const { return any() && (only_ != target || only_ == kSeveralShards); }

   private:
    static constexpr uint32_t kNoShard = UINT32_MAX;
    uint32_t only_ = kNoShard;
  };

  static unsigned bit(Level level) { return 1U << static_cast<unsigned>(level); }
  static bool may_publish(const Step& step, bool notifies) { return step.has_script || (step.has_effect && notifies); }
  bool read_must_wait(const Step& next, Rules rules) const;

  Shards used_;
  Shards used_strongly_;
  Shards written_strongly_;
  unsigned publishing_levels_ = 0;
  bool on_channels_ = false;
  bool has_script_ = false;
  bool spans_ = false;
};

}  // namespace capstan
