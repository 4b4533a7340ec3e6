// A restore has two steps, so that the target changes only after everything that it needs has been read once.
#pragma once

#include "server/tools/backup/replay.h"
#include "server/tools/import/memory_estimate.h"

namespace capstan::backup {

// `id` and `until` are the command line's, and may be empty.
struct RestoreRequest {
  std::string id;
  std::string until;
  bool replace = false;
  bool needs_size = false;  // the target evicts
};

struct PreparedRestore {
  RecoveryPlan plan;
  std::string warning;
  bool staged = false;              // the target keeps its data until all of the new data is stored beside it
  tools::MemoryEstimate size = {};  // empty unless the request needs it
  uint64_t held_ttls = 0;
  bool swaps_databases = false;
  int64_t time_ms = 0;  // of the state that the plan gives
};

// Verifies the files and checks the target. It refuses a time inside a flush or a restore, and moves `latest` before
// it.
PreparedRestore prepare_restore(const Catalog& catalog, const RestoreRequest& request, FeedClient& target,
                                const Progress& progress);
// Replaces the target's data. Until it returns, the target answers LOADING.
void restore(ObjectStore& store, const PreparedRestore& prepared, FeedClient& target, bool replace,
             const Progress& progress);

}  // namespace capstan::backup
