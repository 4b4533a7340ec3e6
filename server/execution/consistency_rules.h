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
  // apply: W is for writes and R for reads. `flags`: of the command, or of all commands of a transaction.
  void complete(BasicConsistency& consistency, uint32_t flags) const {
    consistency.has_default_timeout |= consistency.timeout_ms < 0;
    if (consistency.timeout_ms < 0) consistency.timeout_ms = turn_.settings().strong_timeout_ms;
    if (consistency.level == Level::kEventual || consistency.write.is_set() || consistency.read.is_set()) [[unlikely]]
      complete_quorums(consistency, flags);
  }
  // Makes `into` meet the demands of both: the stronger level and the stricter of each option.
  void strengthen(Consistency& into, const Consistency& other) const;
  // The level that the `consistency` directives and the user's level, if any, give the command. With several keys it
  // is the strongest.
  Consistency configured_level(const CommandSpec& spec, std::span<const std::string_view> words,
                               const Consistency* of_user) const;
  // Fails if a completed R exceeds the number of replicas.
  Result<> check_read_quorum(const BasicConsistency& consistency) const;

 private:
  void complete_quorums(BasicConsistency& consistency, uint32_t flags) const;
  BasicConsistency with_default_quorums(BasicConsistency consistency) const;
  Quorum stricter(const Quorum& a, const Quorum& b) const;

  const TurnContext& turn_;
  const ShardSet& shards_;
};

}  // namespace capstan
