// The keys of the weak writes that have not settled (docs/internals/model.md, "Settling"). A STRONG command on such a
// key waits until a committed Raft entry has those writes in its context. A follower tracks the keys only while it
// serves STRONG reads. Other keys may count too (last_write_index.h). Belongs to the shard's worker.
#pragma once

#include <cstdint>
#include <deque>

#include "base/hash.h"
#include "quorum/writers/last_write_index.h"

namespace capstan {

class UnsettledKeys {
 public:
  void set_memory(uint64_t bytes) { last_groups_.set_memory(bytes); }
  uint64_t memory_bytes() const { return last_groups_.memory_bytes(); }

  bool empty() const { return groups_.empty(); }
  // hash: hash64 of the key's name.
  bool contains(uint64_t hash) const { return last_groups_.find(hash) != 0; }
  // On a leader: a majority lacks so many of the writes that an entry which named them would hold up the log.
  bool is_backlog() const { return is_backlog_; }
  void set_backlog(bool is_backlog) { is_backlog_ = is_backlog; }
  // There are some that no record of the log has in its context, committed or not.
  bool unproposed() const { return !groups_.empty() && groups_.back().index == 0; }

  void add(const Record& record) { last_groups_.add(record, open_group()); }
  // For records whose keys are not known.
  void add_all_keys() { last_groups_.add_all_keys(open_group()); }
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
      last_groups_.settle(first_);
      groups_.pop_front();
    }
  }
  void clear() {
    first_ += groups_.size();
    groups_.clear();
    last_groups_.settle(first_ - 1);
  }

 private:
  // What came between two proposals that settle, or calls of age().
  struct Group {
    uint64_t index = 0;  // of the entry that settles it; 0: none yet
    bool old = false;
  };

  // Returns the number of the group that takes new writes.
  uint64_t open_group() {
    if (groups_.empty() || groups_.back().old || groups_.back().index != 0) groups_.push_back({});
    return first_ + groups_.size() - 1;
  }

  std::deque<Group> groups_;
  uint64_t first_ = 1;  // the number of the first group
  LastWriteIndex last_groups_;
  bool is_backlog_ = false;
};

}  // namespace capstan
