// Before a writer is retired, the leader asks every fallback node whether it still has hints of that writer's log, or
// writes the log itself. Retiring the log earlier would void acknowledged writes. No I/O.
//
// The answer needs no promise: the writer is gone, so a fallback node can get more of its log only from home replicas.
#pragma once

#include <functional>
#include <map>
#include <set>

#include "base/ids.h"
#include "quorum/quorums/preference_list.h"

namespace capstan {

class RetirementPoll {
 public:
  using Ask = std::function<void(NodeIndex, uint64_t poll, LogId)>;

  // `first_id` differs at every start.
  RetirementPoll(const PreferenceList& nodes, Ask ask, uint64_t first_id)
      : nodes_(nodes), ask_(std::move(ask)), next_id_(first_id) {}

  // Returns true if all fallback nodes have recently answered that they have nothing of the log. Otherwise asks them.
  bool may_retire(LogId log, int64_t now_ms);
  void receive_absent(NodeIndex from, uint64_t poll, LogId log);
  // The writer may have been alive when the answers were given.
  void link_changed() { polls_.clear(); }

 private:
  struct Poll {
    uint64_t id;
    int64_t started_ms;
    std::set<NodeIndex> absent;
  };

  const PreferenceList& nodes_;
  const Ask ask_;
  uint64_t next_id_;
  std::map<LogId, Poll> polls_;
};

}  // namespace capstan
