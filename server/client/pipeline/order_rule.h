// The rule between two requests of one connection (docs/reference/ordering.md, "Order within a connection"). Pure.
//
//   A request waits for an earlier, unanswered one if their order matters, and no shard keeps that order.
//
// A shard keeps the order of the requests that have started in it and use no other shard. The order matters
//   - on one shard;
//   - if the later request has an effect;
//   - if a read follows a script, or a STRONG read follows a STRONG write;
//   - if one of them visits several shards, as a transaction or a scan, or the earlier one is in a run.
// But a plain LOCAL read passes STRONG commands. The other orders give up a part of this:
//   `strong`  two weak writes to different shards, unless one may send a message;
//   `shard`   requests on different shards, except for their messages;
//   `key`     a STRONG and a weak request (KeyOrder), weak requests on different shards, and writes behind messages.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "server/execution/request_order.h"

namespace capstan {

// What the rule knows of a request.
struct RequestStep {
  enum class Stage : uint8_t { kStarted, kQueued, kInRun, kAnswered };
  // A target is a shard's id, or one of these.
  static constexpr uint32_t kSeveralShards = UINT32_MAX - 3;
  static constexpr uint32_t kChannels = UINT32_MAX - 2;
  static constexpr uint32_t kServer = UINT32_MAX - 1;
  static constexpr uint64_t kUnnamed = UINT64_MAX;

  uint32_t target = kServer;
  Stage stage = Stage::kStarted;
  Level level = Level::kStrong;
  bool has_effect = false;
  bool has_script = false;      // it may use any shard, and publish
  bool publishes = false;       // PUBLISH, or a transaction that contains it
  bool spans = false;           // a transaction with locks
  bool scans = false;           // it visits one shard after the other
  bool is_independent = false;  // of all requests on keys, like PING or MULTI
  bool needs_recency = false;   // it has SESSION, AFTER, MAXAGE or R
  int64_t timeout_ms = 0;
  uint64_t place = 0;  // of its reply; set by the Pipeline
  // With the order `key`, for a request that names all its keys: it follows the requests of the other kind, STRONG or
  // weak, that have a lower place than this (KeyOrder). kUnnamed for any other request.
  uint64_t follows_until = kUnnamed;

  bool uses_shards() const { return target <= kSeveralShards; }
  bool is_strong() const { return uses_shards() && level == Level::kStrong; }
  bool is_weak() const { return uses_shards() && level != Level::kStrong; }
  bool is_publication() const { return target == kChannels && publishes; }
  bool is_plain_local_read() const { return uses_shards() && !is_ordered(level, has_effect) && !needs_recency; }
  bool names_keys() const { return follows_until != kUnnamed; }
};

struct OrderRules {
  PipelineOrder order = PipelineOrder::kConnection;
  bool notifies = false;    // writes may cause keyspace notifications
  bool has_levels = false;  // on a single node all levels are the same
  // Otherwise a change of shard costs at most a message between workers, which is less than a run.
  bool waits_cost_commits = false;
};

bool must_wait_for(const RequestStep& earlier, const RequestStep& next, OrderRules rules);

// Applies the rule to many earlier requests at once. It keeps one step for each kind of request, with the lowest place
// and with kSeveralShards if their shards differ. That may cause a needless wait, but never omits one.
class EarlierSteps {
 public:
  bool empty() const { return kinds_.empty(); }
  void clear() { kinds_.clear(); }
  void add(const RequestStep& step);
  template <typename Predicate>
  bool any(Predicate matches) const {
    return std::ranges::any_of(kinds_, matches);
  }
  bool hold_up(const RequestStep& next, OrderRules rules) const;

 private:
  std::vector<RequestStep> kinds_;
};

}  // namespace capstan
