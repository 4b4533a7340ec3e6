// Follows the changes of a restore, to count the keys of its final state whose TTL an unfinished import was holding
// (server/tools/import/expiry_hold.h).
#pragma once

#include <absl/container/flat_hash_set.h>

#include <map>
#include <string_view>

#include "base/hash.h"
#include "server/backup/format/changes.h"
#include "server/tools/import/expiry_hold.h"

namespace capstan::backup {

class HeldTtls {
 public:
  // Takes a source shard's changes in order.
  void add(ShardId shard, std::string_view changes) {
    Decoder in(changes);
    for (Change change; change.decode(in);) {
      const bool held = tools::ExpiryHold::is_held(change.expire_at_ms);
      if (!held && key_hashes_.empty()) continue;
      absl::flat_hash_set<uint64_t>& keys = key_hashes_[{shard, change.database}];
      if (change.type == Change::Type::kClear) {
        keys.clear();
      } else if (held) {
        keys.insert(hash64(change.key));
      } else {
        keys.erase(hash64(change.key));
      }
    }
  }

  uint64_t count() const {
    uint64_t total = 0;
    for (const auto& [place, keys] : key_hashes_) total += keys.size();
    return total;
  }

 private:
  std::map<std::pair<ShardId, Database>, absl::flat_hash_set<uint64_t>> key_hashes_;
};

}  // namespace capstan::backup
