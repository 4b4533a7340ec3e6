#pragma once

#include "tools/backup/replay.h"

namespace capstan::backup {

struct Verification {
  size_t backups = 0;
  size_t segments = 0;
  std::vector<std::string> problems;
  std::vector<FlushSpan> flushes;  // the latest FLUSHALL and FLUSHDB commands and restores in the archive
};

// Reads the backup with this ID, or if it is empty all backups and the archive.
Verification verify(ObjectStore& store, const std::string& id, const Progress& progress);

}  // namespace capstan::backup
