// Deletes old backups, and the files that only they need (docs/reference/backup.md, "Retention").
#pragma once

#include "tools/backup/catalog.h"
#include "tools/backup/feed_client.h"

namespace capstan::backup {

// A backup is kept if either rule keeps it. Without any rule, all are.
struct Retention {
  int count = 0;
  int days = 0;
};

struct Pruning {
  std::vector<std::string> deleted;  // IDs
  std::vector<Backup> damaged;       // found among those that the rules would keep; they stay, but do not count
};

// Reads the backups that it relies on before it deletes another. Throws, and deletes nothing, if the keys do not open
// every backup, or if one would give way to a backup of another cluster that has not adopted the location.
Pruning prune(ObjectStore& store, const Retention& retention, const Progress& progress);

}  // namespace capstan::backup
