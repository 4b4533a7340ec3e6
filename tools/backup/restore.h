// A restore has two steps, so that a target with data changes only after all files have been verified.
#pragma once

#include "tools/backup/replay.h"
#include "tools/import/memory_estimate.h"

namespace capstan::backup {

// `id` and `until` are the command line's, and may be empty.
struct RestoreRequest {
  std::string id;
  std::string until;
  bool replace = false;
  bool needs_size = false;     // the target evicts
  bool may_read_once = false;  // if the target has no data to lose, the files are verified while they are loaded
  std::vector<std::string> patterns = {};  // if there are any, the other keys are left out

  bool selects(std::string_view key) const;
};

struct PreparedRestore {
  RecoveryPlan plan;
  std::string warning;
  bool staged = false;              // the target keeps its data until all of the new data is stored beside it
  tools::MemoryEstimate size = {};  // empty unless the request needs it
  uint64_t held_ttls = 0;
  int64_t time_ms = 0;       // of the state that the plan gives
  bool is_verified = false;  // otherwise restore() verifies the files, and sets the time and the warning
};

// Verifies the files and checks the target. It refuses a time inside a flush or a restore, and moves `latest` before
// it.
PreparedRestore prepare_restore(const Catalog& catalog, const RestoreRequest& request, FeedClient& target,
                                const Progress& progress);
// An unverified plan has failed, or a value is too large for the target. The target is empty and serves, as before.
struct RestoreUndone : std::runtime_error {
  using std::runtime_error::runtime_error;
};
// Replaces the target's data. Until it returns, the target answers LOADING. Returns false if an unverified plan ends
// inside a flush or a restore. The target then needs a verified plan.
[[nodiscard]] bool restore(ObjectStore& store, const RestoreRequest& request, PreparedRestore& prepared,
                           FeedClient& target, const Progress& progress);

}  // namespace capstan::backup
