// The keys that a connection watches, each with its digest at the first WATCH.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <utility>
#include <vector>

#include "server/execution/task.h"

namespace capstan {

class WatchedKeys {
 public:
  void add(const WatchedKey& key) {
    if (!names_.emplace(key.database, key.name).second) return;
    keys_.push_back(key);
    bytes_ += 2 * (sizeof key + key.name.size());
  }
  std::vector<WatchedKey> take() {
    names_.clear();
    bytes_ = 0;
    return std::exchange(keys_, {});
  }
  void clear() { take(); }

  const std::vector<WatchedKey>& keys() const { return keys_; }
  bool empty() const { return keys_.empty(); }
  size_t memory_bytes() const { return bytes_; }

 private:
  std::vector<WatchedKey> keys_;
  absl::flat_hash_set<std::pair<Database, std::string>> names_;
  size_t bytes_ = 0;
};

}  // namespace capstan
