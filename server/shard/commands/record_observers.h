// The one place where a shard announces its records: to the change feed, the eviction index, client tracking and
// blocked clients. Observers are listed only while they want records, so an idle feature costs a write nothing.
// Belongs to the shard's worker.
#pragma once

#include <algorithm>
#include <vector>

#include "server/feed/change_feed.h"
#include "server/shard/commands/record_observer.h"

namespace capstan {

class RecordObservers {
 public:
  // The feed outlives the object. It is not in the list, because a record itself can turn it on.
  explicit RecordObservers(backup::ChangeFeed& feed) : feed_(feed) {}

  // Does nothing if the observer is listed already. It must live as long as the shard makes or applies records.
  void add(RecordObserver& observer) {
    if (!std::ranges::contains(observers_, &observer)) observers_.push_back(&observer);
  }
  // Call it once per loop iteration.
  void drop_idle() {
    std::erase_if(observers_, [](const RecordObserver* observer) { return !observer->wants_records(); });
  }

  void announce_proposal(const Record& record, bool by_write, bool only_expires = false) const {
    feed_.watch().proposed(record, by_write && !only_expires);
    for (RecordObserver* const observer : observers_) observer->on_proposal(record, by_write);
  }
  void announce_applied(const Record& record) const {
    feed_.applied(record);
    for (RecordObserver* const observer : observers_) observer->on_applied(record);
  }

 private:
  backup::ChangeFeed& feed_;
  std::vector<RecordObserver*> observers_;
};

}  // namespace capstan
