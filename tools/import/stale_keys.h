// The keys whose value on the target lacks a write of the source, and their copies.
//
// A copy is of a later position in the replication stream. Until the stream gets there, the key's commands are left
// out, and the keys that they write become stale too. So no write is lost or applied twice.
#pragma once

#include <deque>
#include <map>

#include "tools/import/redis_source.h"

namespace capstan::tools {

class StaleKeys {
 public:
  bool empty() const { return keys_.empty(); }
  bool contains(const KeyName& key) const { return keys_.contains(key); }
  // They take more memory than is allowed.
  bool overflowed() const;
  std::vector<KeyName> first(size_t count) const;

  // The written keys of a command that was not applied.
  void add(const std::vector<KeyName>& keys);
  // Fetches some copies, unless earlier ones still wait, or the source has had too little rest.
  void fetch(RedisSource& source);
  bool has_copy_for(int64_t offset) const { return !copies_.empty() && copies_.front().offset <= offset; }
  // The caller writes the copy to the target. Precondition: has_copy_for().
  KeyCopy take_copy();

 private:
  enum class State : uint8_t {
    kWanted,
    kFetched,
    // A command has linked it to a key without a copy. Fetching them together keeps them from infecting each other
    // for ever.
    kFetchedAndWanted,
  };

  std::map<KeyName, State> keys_;
  std::deque<KeyName> wanted_;
  std::deque<KeyCopy> copies_;
  size_t name_bytes_ = 0;
  int64_t next_fetch_ms_ = 0;
};

}  // namespace capstan::tools
