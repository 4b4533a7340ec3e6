// Completes a request's consistency from the settings and the number of replicas. It knows no connection. Belongs to a
// worker.
#pragma once

#include <span>

#include "server/execution/shard_set.h"

namespace capstan {

class ConsistencyRules {
 public:
  ConsistencyRules(const TurnContext& turn, const ShardSet& shards) : turn_(turn), shards_(shards) {}

  // Fills in the default timeout and quorums, and clears a quorum that the level meets by itself or that does not
  // apply. `flags`: of the command, or of all commands of a transaction. `reads_first()` tells whether one of these
  // commands needs_current_data().
  template <typename Test>
  void complete(BasicConsistency& consistency, uint32_t flags, Test reads_first) const {
    consistency.has_default_timeout |= consistency.timeout_ms < 0;
    if (consistency.timeout_ms < 0) consistency.timeout_ms = turn_.settings().strong_timeout_ms;
    if (consistency.level == Level::kEventual || consistency.write.is_set() || consistency.read.is_set()) [[unlikely]]
      complete_quorums(consistency, flags, reads_first());
  }
  void complete(BasicConsistency& consistency, const CommandSpec& spec, std::span<const std::string_view> words) const {
    complete(consistency, spec.flags, [&] { return needs_current_data(spec, words); });
  }
  // Returns the quorum that a weak write reads: as many replicas as it writes, and at most `read`. The result is not
  // set if the serving replica meets it alone.
  Quorum quorum_before_write(const Quorum& write, const Quorum& read) const;
  // Makes `into` meet the demands of both: the stronger level and the stricter of each option.
  void strengthen(Consistency& into, const Consistency& other) const;
  // The level that the `consistency` directives and the user's level, if any, give the command. With several keys it
  // is the strongest.
  Consistency configured_level(const CommandSpec& spec, std::span<const std::string_view> words,
                               const Consistency* of_user) const;
  // Fails if a completed W or R exceeds the number of replicas.
  Result<> check_quorums(const BasicConsistency& consistency) const;

 private:
  void complete_quorums(BasicConsistency& consistency, uint32_t flags, bool reads_first) const;
  bool is_implied(const Quorum& quorum) const;
  BasicConsistency with_default_quorums(BasicConsistency consistency) const;
  Quorum stricter(const Quorum& a, const Quorum& b) const;

  const TurnContext& turn_;
  const ShardSet& shards_;
};

}  // namespace capstan
