// Turns a request into work for shards: it fills in the consistency defaults and finds the shards that the command
// runs on. It knows no connection. Belongs to a worker.
#pragma once

#include <span>
#include <vector>

#include "server/execution/shard_set.h"
#include "server/table/gather.h"

namespace capstan {

class Router {
 public:
  Router(const TurnContext& turn, const ShardSet& shards, uint32_t shard_count)
      : turn_(turn), shards_(shards), map_(shard_count) {}

  const ShardMap& shard_map() const { return map_; }

  // Fills in the default timeout and quorums, and clears a quorum that the level meets by itself or that does not
  // apply: W is for writes and R for reads. `flags`: of the command, or of all commands of a transaction.
  void complete(BasicConsistency& consistency, uint32_t flags) const {
    if (consistency.timeout_ms < 0) consistency.timeout_ms = turn_.settings().strong_timeout_ms;
    if (consistency.level == Level::kEventual || consistency.write.is_set() || consistency.read.is_set()) [[unlikely]]
      complete_quorums(consistency, flags);
  }
  // Makes `into` meet the demands of both: the stronger level and the stricter of each option.
  void strengthen(Consistency& into, const Consistency& other) const;
  // The level that the `consistency` directives give the command; with several keys, the strongest.
  Consistency configured_level(const CommandSpec& spec, std::span<const std::string_view> words) const;
  // Fails if a completed R exceeds the number of replicas.
  Result<> check_read_quorum(const BasicConsistency& consistency) const;

  struct Route {
    ShardId shard = 0;        // if there are no parts
    std::vector<Part> parts;  // of a command whose replies are gathered from shards
  };
  // The message of an error is for the client.
  Result<Route> route(const CommandSpec& spec, std::span<const std::string_view> words) const;

 private:
  void complete_quorums(BasicConsistency& consistency, uint32_t flags) const;
  BasicConsistency with_default_quorums(BasicConsistency consistency) const;
  Quorum stricter(const Quorum& a, const Quorum& b) const;

  const TurnContext& turn_;
  const ShardSet& shards_;
  const ShardMap map_;
};

}  // namespace capstan
