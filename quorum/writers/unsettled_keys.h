// The keys that writers' records touch which have not settled (model, "Settling"): no committed record of log R has
// them in its context. Who looks at one at STRONG waits until one has. A follower tracks them only
// while it serves STRONG reads. Past a bound, all keys count. Belongs to the shard's worker.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <cstdint>
#include <deque>
#include <utility>
#include <vector>

#include "base/hash.h"
#include "quorum/model/record.h"

namespace capstan {

class UnsettledKeys {
 public:
  bool empty() const { return groups_.empty(); }
  // hash: hash64 of the key's name.
  bool contains(uint64_t hash) const {
    if (unindexed_ != 0) build_index();
    if (all_in_ >= first_) return true;
    const auto found = groups_of_keys_.find(hash);
    return found != groups_of_keys_.end() && found->second >= first_;
  }
  // There are some that no record of the log has in its context, committed or not.
  bool unproposed() const { return !groups_.empty() && groups_.back().index == 0; }

  void add(const Record& record) {
    open_group();
    for (const KeyEffect& key : record.keys) groups_.back().unindexed.push_back(hash64(key.key));
    unindexed_ += record.keys.size();
    if (unindexed_ > kMostKeys) build_index();
    if (!record.clears.empty()) include_all_keys(first_ + groups_.size() - 1);
  }
  // For records whose keys are not known.
  void add_all_keys() {
    open_group();
    include_all_keys(first_ + groups_.size() - 1);
  }
  // The log's entry at the index has all of them in its context, or those that were there at the last call of age().
  void proposed(uint64_t index, bool only_old) {
    for (Group& group : groups_) {
      if (group.index == 0 && (group.old || !only_old)) group.index = index;
    }
  }
  void age() {
    for (Group& group : groups_) group.old = true;
  }
  bool any_old() const { return !groups_.empty() && groups_.front().old; }
  // All entries up to there have committed.
  void committed(uint64_t index) {
    for (; !groups_.empty() && groups_.front().index != 0 && groups_.front().index <= index; ++first_) {
      unindexed_ -= groups_.front().unindexed.size();
      groups_.pop_front();
    }
    if (groups_.empty() && !groups_of_keys_.empty()) groups_of_keys_ = {};
  }
  void clear() {
    first_ += groups_.size();
    groups_.clear();
    unindexed_ = 0;
    groups_of_keys_ = {};
  }

 private:
  // What came between two proposals that settle, or calls of age().
  struct Group {
    uint64_t index = 0;  // of the entry that settles it; 0: none yet
    bool old = false;
    mutable std::vector<uint64_t> unindexed = {};  // hashes that groups_of_keys_ does not have yet
  };
  static constexpr size_t kMostKeys = 100'000;

  void open_group() {
    if (groups_.empty() || groups_.back().old || groups_.back().index != 0) groups_.push_back({});
  }
  // Keys that settle before any STRONG command asks are never indexed.
  [[gnu::noinline]] void build_index() const {
    for (size_t i = groups_.size(); unindexed_ != 0;) {
      const uint64_t group = first_ + --i;
      std::vector<uint64_t>& hashes = groups_[i].unindexed;
      for (size_t at = 0; at < hashes.size() && all_in_ < group; ++at) {
        uint64_t& last = groups_of_keys_[hashes[at]];
        last = std::max(last, group);
        if (groups_of_keys_.size() > kMostKeys) include_all_keys(first_ + groups_.size() - 1);
      }
      unindexed_ -= std::exchange(hashes, {}).size();
    }
  }
  void include_all_keys(uint64_t last_group) const {
    all_in_ = last_group;
    groups_of_keys_ = {};
  }

  std::deque<Group> groups_;
  uint64_t first_ = 1;                                              // the number of the first one
  mutable size_t unindexed_ = 0;                                    // in all groups
  mutable uint64_t all_in_ = 0;                                     // the last one in which all keys count
  mutable absl::flat_hash_map<uint64_t, uint64_t> groups_of_keys_;  // by hash, the last one
};

}  // namespace capstan
