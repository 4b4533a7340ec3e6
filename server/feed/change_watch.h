// Tells whether a replica's keys and functions have stayed the same for some time, which makes a scan of them a
// snapshot (SYNC). Expiry is no change, because a reader of the scan drops expired keys by itself. The watch ends at
// the first change, so it costs later writes nothing. Belongs to the shard's worker.
#pragma once

#include <cstdint>
#include <vector>

#include "quorum/model/record.h"

namespace capstan::backup {

class ChangeWatch {
 public:
  // Starts the watch if necessary. Two calls return the same number only if no change lies between them.
  uint64_t version();
  void note_change();

  // `is_visible` is false if the record only removes what no read returns any more.
  void proposed(const Record& record, bool is_visible) {
    if (version_ != 0) [[unlikely]]
      note_proposed(record, is_visible);
  }
  void applied(const Record& record) {
    if (version_ != 0) [[unlikely]]
      note_applied(record);
  }

 private:
  void note_proposed(const Record& record, bool is_visible);
  void note_applied(const Record& record);

  uint64_t version_ = 0;        // 0: no watch is running
  std::vector<Dot> invisible_;  // proposed, and not applied yet
};

}  // namespace capstan::backup
