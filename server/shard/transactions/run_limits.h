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
  enum class Waiters : uint8_t { kNobody, kReaders, kMovers };
  // The clients that are blocked on the key. The database has the client's number.
  using FindWaiters = std::function<Waiters(Database, std::string_view)>;

  // `find_waiters` outlives the object.
  explicit RunLimits(const FindWaiters& find_waiters) : find_waiters_(find_waiters) {}

  // Call it before each command, also those of scripts.
  bool admits(const Call& call);
  // Each shard publishes its events when it commits, so their order across shards would be lost.
  static bool admits(std::span<const Event> events);

 private:
  const FindWaiters& find_waiters_;
  absl::flat_hash_set<uint64_t> awaited_;  // hashes of the written keys that have waiters
};

}  // namespace capstan
