// The recent ends of one connection's slow requests, from which its other requests count their time
// (docs/internals/model.md, "Timeouts"). All times are on the monotonic clock. A pure value.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>
#include <vector>

#include "cluster/map/slot_table.h"
#include "quorum/quorums/preference_list.h"

namespace capstan {

// What a request needs of its shards.
struct RequestNeeds {
  enum Kind : unsigned { kLeader = 1, kReplica = 2, kRecency = 4, kRetry = 8 };  // only a returned run has the last one
  unsigned kinds = 0;
  Quorum quorum = {};

  bool include(const RequestNeeds& other) const {
    return (other.kinds & ~kinds) == 0 && (!other.quorum.is_set() || other.quorum == quorum);
  }
  bool operator==(const RequestNeeds&) const = default;
};

struct RequestEnd {
  using Order = std::pair<int64_t, uint64_t>;  // the request's start, and then its place
  Order order;
  int64_t at_ms = 0;
  RequestNeeds needs = {};               // of a failed request: only those that were not met
  int64_t lost_ms = 0;                   // how long a failed request went without progress; 0: it was served
  std::vector<ShardId> leaderless = {};  // all shards without a leader at the time of the failure
  ShardId shard = 0;
  bool has_timed_out = false;
  bool is_outage = false;            // a leader or quorum has failed, and not only a key or a replica
  bool suspects_all_shards = false;  // they may have the same fault
  bool drops_later_writes = false;   // the client has gone, and cannot learn of the gap
  int64_t renewed_ms = at_ms;
};

class ProgressLog {
 public:
  const std::vector<RequestEnd>& failures() const { return failures_; }
  // Returns when the last of the earlier requests has ended, or 0.
  int64_t last_end_before(const RequestEnd::Order& order) const {
    const auto later = std::ranges::lower_bound(ends_, order, {}, &End::first);
    return later == ends_.begin() ? 0 : std::prev(later)->second;
  }

  // Ends within `step_ms` count as one, and a retry is no end. Returns whether the log has changed.
  bool add(const RequestEnd& end, int64_t step_ms) {
    const bool has_changed = end.lost_ms > 0 ? add_failure(end) : add_success(end.needs);
    if (end.needs.kinds == RequestNeeds::kRetry || end.at_ms - last_end_before(end.order) <= step_ms)
      return has_changed;
    while (!ends_.empty() && ends_.back().first >= end.order) ends_.pop_back();
    ends_.emplace_back(end.order, end.at_ms);
    return true;
  }
  // A failure counts for twice its length, so a connection that never catches up still tries the shard again.
  // Returns whether the log is empty.
  bool forget_old(int64_t now_ms, int64_t kept_ms) {
    std::erase_if(ends_, [&](const End& end) { return now_ms - end.second > kept_ms; });
    std::erase_if(failures_, [&](const RequestEnd& each) {
      return now_ms - each.renewed_ms > (each.drops_later_writes ? kept_ms : 2 * each.lost_ms);
    });
    return ends_.empty() && failures_.empty();
  }

 private:
  using End = std::pair<RequestEnd::Order, int64_t>;

  bool add_failure(const RequestEnd& end) {
    const auto is_alike = [&end](const RequestEnd& each) {
      return each.shard == end.shard && each.needs == end.needs && each.drops_later_writes == end.drops_later_writes;
    };
    const auto known = std::ranges::find_if(failures_, is_alike);
    if (known != failures_.end() &&
        end.lost_ms <= (end.at_ms == known->at_ms ? known->lost_ms : known->lost_ms * 4 / 5))
      return false;
    (known == failures_.end() ? failures_.emplace_back() : *known) = end;
    // Otherwise several faults could take turns, each being forgotten during the timeouts of the others.
    for (RequestEnd& each : failures_) {
      if (end.lost_ms >= each.lost_ms * 4 / 5) each.renewed_ms = end.at_ms;
    }
    return true;
  }
  bool add_success(RequestNeeds met) {
    met.kinds &= ~RequestNeeds::kRecency;  // another request may need a more recent state
    size_t changes =
        std::erase_if(failures_, [](auto& each) { return !each.has_timed_out && !each.drops_later_writes; });
    for (RequestEnd& each : failures_)
      changes += met.include(each.needs) && std::exchange(each.suspects_all_shards, false) ? 1 : 0;
    return changes > 0;
  }

  std::vector<End> ends_;  // ascending in both order and time
  std::vector<RequestEnd> failures_;
};

}  // namespace capstan
