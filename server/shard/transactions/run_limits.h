// Notices where the commands of a run would behave differently in one record than one by one. The run then returns to
// its connection without an effect (docs/internals/model.md, "Runs"). Belongs to a branch.
#pragma once

#include <absl/container/flat_hash_set.h>
#include <absl/functional/function_ref.h>

#include <functional>

#include "base/ids.h"
#include "server/table/command.h"

namespace capstan {

class RunLimits {
 public:
  using KeyVisitor = absl::FunctionRef<void(std::string_view)>;
  // Returns whether clients are blocked on the key, and visits the keys to which they would move an element. The
  // database has the client's number.
  using FindWaiters = std::function<bool(Database, std::string_view, KeyVisitor)>;

  // `find_waiters` outlives the object.
  explicit RunLimits(const FindWaiters& find_waiters) : find_waiters_(find_waiters) {}

  // Call it before each command, also those of scripts.
  bool admits(const Call& call);

 private:
  bool has_waiters(Database database, std::string_view key);

  const FindWaiters& find_waiters_;
  absl::flat_hash_set<uint64_t> awaited_;       // hashes of the written keys that have waiters
  absl::flat_hash_set<uint64_t> destinations_;  // of the keys that those waiters may change
};

}  // namespace capstan
