// The keys that a followed source may have. With --merge, the target's value of any other key is not the source's, so
// the source's commands must neither read it nor build on it.
#pragma once

#include <absl/container/flat_hash_set.h>

#include "base/hash.h"

namespace capstan::tools {

class SourceKeys {
 public:
  bool contains(uint64_t database, std::string_view name) const { return keys_.contains(id_of(database, name)); }
  // Whether the source is sure to lack all other keys.
  bool complete() const { return complete_; }

  void add_loaded(uint64_t database, std::string_view name) {
    keys_.insert(id_of(database, name));
    ++limit_;
  }
  // A collection that loses its last element stays in the set, so the set needs a limit.
  void add_written(uint64_t database, std::string_view name) {
    if (keys_.size() >= limit_) {
      keys_.clear();
      complete_ = false;
    }
    keys_.insert(id_of(database, name));
  }
  void remove(uint64_t database, std::string_view name) { keys_.erase(id_of(database, name)); }
  // The source may have created keys that it did not name.
  void mark_incomplete() { complete_ = false; }

 private:
  static constexpr size_t kMaxNewKeys = 10'000'000;

  static std::pair<uint64_t, uint64_t> id_of(uint64_t database, std::string_view name) {
    const Hash128 hash = hash128(name);
    return {hash.high, hash.low + database};
  }

  absl::flat_hash_set<std::pair<uint64_t, uint64_t>> keys_;
  size_t limit_ = kMaxNewKeys;
  bool complete_ = true;
};

}  // namespace capstan::tools
