// What INFO reports of a shard's change feed.
#pragma once

#include <cstdint>

namespace capstan::backup {

struct FeedStats {
  uint64_t subscribers = 0;
  uint64_t buffer_bytes = 0;
  int64_t archive_lag_ms = 0;
  int64_t standby_lag_ms = 0;
  int64_t export_lag_ms = 0;
  int64_t last_backup_ms = 0;  // Unix time; 0: none is known
  bool archived = false;
  bool standby = false;
  bool loading = false;
  bool copying = false;  // a standby has a staged copy
};

}  // namespace capstan::backup
