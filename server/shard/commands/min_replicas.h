// min-replicas-to-write: counts the other replicas of a shard that are in good health, and says whether clients may
// write. Belongs to the shard's worker.
#pragma once

#include <absl/functional/function_ref.h>

#include <string_view>

#include "formats/protocol/error_table.h"
#include "server/config/min_replicas_options.h"
#include "server/shard/shard_state.h"
#include "server/table/command.h"

namespace capstan {

// Whether the directive applies to the command. The commands of a script count one by one. Administration, a standby's
// feed and the internal steps of a transaction, which have no group, always pass.
constexpr bool needs_min_replicas(const CommandSpec& spec) {
  return (spec.flags & (kWrite | kMayReplicate | kAdmin | kChangeFeed)) == kWrite && !spec.group.empty();
}

class MinReplicas {
 public:
  // `shard` outlives the object.
  explicit MinReplicas(ShardState& shard) : shard_(shard) {}

  void configure(const MinReplicasOptions& options) { options_ = options; }
  // Call it once per loop iteration, so that the answer is the same for all commands of a script or transaction.
  // `is_alive`: the node is connected, and gossip has not declared it dead.
  void refresh(absl::FunctionRef<bool(std::string_view node)> is_alive);
  bool refuses_writes() const { return refuses_; }

 private:
  bool awaits_confirmation();
  uint32_t count_good_replicas(absl::FunctionRef<bool(std::string_view node)> is_alive) const;

  ShardState& shard_;
  MinReplicasOptions options_;
  bool refuses_ = false;
};

}  // namespace capstan
