// The rules for when a client's request must wait for its earlier ones (docs/consistency.md, "Order within a
// connection"). A request meets them in this order. The classes in brackets only keep the state and do the waiting.
//
// 1. At its connection, it waits for the replies from other shards and channels: EffectOrder (Pipeline). A command that
//    has kAfterOthers waits for all replies, and one that stalls the input, such as BLPOP, holds up all later ones.
// 2. At its shard's worker, it waits behind the client's earlier tasks for the shard that have not started, or that may
//    come back to start again: a transaction other than a run, or a call to a former leader (ClientQueues).
// 3. Then it waits for the earlier requests that have started on another path: must_follow() (SessionTracker).
// 4. Its replica must have applied what the answered ones wrote or saw, unless it is a LOCAL read (SessionTracker).
#pragma once

#include <cstdint>

#include "server/table/level.h"

namespace capstan {

// The kinds of a client's unanswered requests for one shard, as a set of bits.
enum Unanswered : unsigned {
  kStrongHere = 1,  // this node has evaluated it, and holds the reply
  kStrongElsewhere = 2,
  kWeakReadElsewhere = 4,
  kWeakWriteElsewhere = 8,
  kAnyUnanswered = 15,
};

// How a request is about to run.
enum class RequestPath : uint8_t {
  kHere,
  kForwarded,
  kChained,    // forwarded to the replica that has the client's unanswered weak writes, and keeps their order
  kFromClock,  // on a state that a clock names in advance: a weak request with SESSION, or a follower's STRONG read
};

// A LOCAL read may pass all requests that have started.
inline bool is_ordered(Level level, bool writes) { return level != Level::kLocal || writes; }
// Returns the kinds of Unanswered that the request must wait for.
unsigned must_follow(RequestPath path, Level level, bool writes = false);
// A request that has started in one shard and then needs a transaction waits for the replies that this node holds,
// because the shard's log does not order its effects on other shards. Only a mutant returns false.
bool converted_request_waits();

// A connection's requests in flight. A shard keeps the order of one client's commands, and a worker that of its
// publications, so a request waits only for those with another target. A pure value.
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
