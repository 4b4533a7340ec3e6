#pragma once

#include <set>

#include "server/tools/backup/replay.h"

namespace capstan::backup {

struct Verification {
  size_t backups = 0;
  size_t segments = 0;
  std::vector<std::string> problems;
  std::set<int64_t> flush_times_ms;  // the latest FLUSHALL and FLUSHDB commands in the archive, per shard
};

// Reads the backup with this ID, or if it is empty all backups and the archive.
Verification verify(ObjectStore& store, const std::string& id, const Progress& progress);

}  // namespace capstan::backup
