// Notices where the commands of a run would behave differently in one record than one by one. The run then returns to
// its connection without an effect (docs/model.md, "Runs"). Belongs to a branch.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <functional>
#include <span>

#include "server/table/command.h"

namespace capstan {

class RunLimits {
 public:
  // Whether a client is blocked on the key. The database has the client's number.
  using HasWaiters = std::function<bool(Database, std::string_view)>;

  // `has_waiters` outlives the object.
  explicit RunLimits(const HasWaiters& has_waiters) : has_waiters_(has_waiters) {}

  // Call it before each command, also those of scripts.
  bool admits(const Call& call);
  // Each shard publishes its events when it commits, so their order across shards would be lost.
  static bool admits(std::span<const Event> events);

 private:
  const HasWaiters& has_waiters_;
  absl::flat_hash_set<uint64_t> written_;  // hashes of keys
};

}  // namespace capstan
