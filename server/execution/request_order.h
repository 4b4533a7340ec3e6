// The rules for when a client's request must wait for its earlier ones (docs/consistency.md, "Order within a
// connection"). A waiting request holds up only those that must follow it. The classes in brackets keep the state and
// do the waiting.
//
// 1. At its connection, a request waits for the earlier ones that it must follow, unless they have started on the same
//    path, which then keeps their order: EffectOrder and KeyOrder (Pipeline). A command that has kAfterOthers waits for
//    all replies, and one that stalls the input, such as BLPOP, holds up all later ones.
// 2. A shard's worker is such a path. It starts a client's tasks in the order of their arrival, also those that come
//    back from a transaction or a former leader (ClientQueues).
// 3. The path forks there, to this replica or another node. So a task waits for the earlier ones on the other branch:
//    must_follow() (SessionTracker).
// 4. Its replica must have applied what the answered ones wrote or saw, unless it is a LOCAL read (SessionTracker).
#pragma once

#include <cstdint>
#include <optional>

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
unsigned must_follow(RequestPath path, const BasicConsistency& consistency, bool writes = false);
// A request that has started in one shard and then needs a transaction waits for the replies that this node holds,
// because the shard's log does not order its effects on other shards. Only a mutant returns false.
bool converted_request_waits();

// A summary of a connection's unanswered requests, which tells whether a later one must wait. It may include requests
// that have been answered since, which only causes needless waits. A pure value.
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
    bool has_script = false;      // it may use any shard, and publish
    bool publishes = false;       // PUBLISH, or a transaction that contains it
    bool spans = false;           // a transaction with locks
    bool scans = false;           // it visits one shard after the other
    bool in_run = false;          // it has started as a part of a run
    bool is_independent = false;  // of all requests on keys, like PING or MULTI
    bool needs_recency = false;   // it has SESSION, AFTER, MAXAGE or R
    int64_t timeout_ms = 0;
    // With the order `key`, for a request that names all its keys: it follows the requests of the other kind, STRONG or
    // weak, that have a lower place than this (KeyOrder). kUnnamed for any other request.
    uint64_t follows_until = kUnnamed;

    static constexpr uint64_t kUnnamed = UINT64_MAX;
    bool uses_shards() const { return target <= kSeveralShards; }
    bool is_strong() const { return uses_shards() && level == Level::kStrong; }
    bool is_weak() const { return uses_shards() && level != Level::kStrong; }
    bool is_publication() const { return target == kChannels && publishes; }
    // Only such a request may pass STRONG ones that have not started.
    bool is_plain_local_read() const { return uses_shards() && !is_ordered(level, has_effect) && !needs_recency; }
  };
  struct Rules {
    PipelineOrder order = PipelineOrder::kConnection;
    bool notifies = false;    // writes may cause keyspace notifications
    bool has_levels = false;  // on a single node all levels are the same
  };

  // False: no request has to wait.
  bool is_active() const { return is_active_; }
  bool has_transaction() const { return started_.all.spans || started_.all.in_run; }
  bool has_strong_write_besides(uint32_t target) const { return started_.all.strong_writes.any_besides(target); }
  bool must_wait(const Step& next, Rules rules) const;
  // The same if `next` is to be part of a run, which shares no path with other requests.
  bool must_wait_in_run(const Step& next, Rules rules) const;
  // Whether every further request must wait.
  bool holds_up_everything(Rules rules) const {
    return rules.order != PipelineOrder::kKey && queued_.all.weak.is_several();
  }

  // Precondition of both: the requests come in the order of their places.
  void add_started(const Step& step, uint64_t place, bool notifies) { add(started_, step, place, notifies); }
  void add_queued(const Step& step, uint64_t place, bool notifies) { add(queued_, step, place, notifies); }
  void clear() {
    if (is_active_) *this = {};
  }

 private:
  // No shard, one, or several.
  class Shards {
   public:
    void add(uint32_t target) { only_ = !any() || only_ == target ? target : kSeveralShards; }
    bool any() const { return only_ != kNoShard; }
    bool is_several() const { return only_ == kSeveralShards; }
    bool any_besides(uint32_t target) const { return any() && (only_ != target || is_several()); }
    bool may_include(uint32_t target) const {
      return only_ == target || is_several() || (any() && target == kSeveralShards);
    }

   private:
    static constexpr uint32_t kNoShard = UINT32_MAX;
    uint32_t only_ = kNoShard;
  };

  struct Requests {
    void add(const Step& step, bool notifies);
    bool any() const { return used.any() || publishes || subscribes; }

    Shards used;
    Shards strong;
    Shards strong_writes;
    Shards weak;
    Shards weak_writes;
    uint8_t publishing_levels = 0;
    bool publishes = false;
    bool subscribes = false;  // or another command on channels
    bool has_script = false;
    bool spans = false;  // or scans, at STRONG
    bool weak_scans = false;
    bool in_run = false;
  };
  struct Stage {
    Requests all;
    // The part that the order `key` treats as `connection` does; nullopt while that is all.
    std::optional<Requests> only_unnamed;
    uint64_t first_strong_place = UINT64_MAX;
    uint64_t first_weak_place = UINT64_MAX;
  };

  void add(Stage& stage, const Step& step, uint64_t place, bool notifies);
  static bool follows(const Requests& earlier, bool have_started, const Step& next, Rules rules);
  static bool follows_by_key(const Stage& earlier, bool have_started, const Step& next, Rules rules);

  Stage started_;
  Stage queued_;
  bool is_active_ = false;
};

}  // namespace capstan
