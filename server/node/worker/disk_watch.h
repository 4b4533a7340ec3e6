// Measures the disk for one worker, and tells its journal how much space it may use and whether a sync hangs.
#pragma once

#include "lmdb-store/journal/journal.h"

namespace capstan {

class ShardSet;
class TurnContext;

class DiskWatch {
 public:
  // Call it before each loop iteration's commands.
  void turn(lmdb_store::Journal& journal, TurnContext& context, const ShardSet& shards, unsigned workers) {
    if (due_ || journal.is_space_outdated() || journal.bytes_since(measured_at_) > journal.space().dirty_bytes / 2)
        [[unlikely]]
      measure(journal, context, shards, workers);
  }
  void tick() { due_ = true; }

 private:
  void measure(lmdb_store::Journal& journal, TurnContext& context, const ShardSet& shards, unsigned workers);

  bool due_ = true;
  lmdb_store::Position measured_at_ = 0;
};

}  // namespace capstan
