#include "server/client/tracking/tracking_table.h"

#include <algorithm>

namespace capstan {

void TrackingTable::add(std::string_view key, Holder holder, Predicate gone) {
  const auto [entry, is_new] = entries_.try_emplace(std::string(key));
  if (is_new) name_bytes_ += key.size();
  entry->second.last_read = ++reads_;
  Holders& holders = entry->second.holders;
  const auto place = std::partition_point(holders.begin(), holders.end(),
                                          [&](const Holder& other) { return other.client < holder.client; });
  if (place != holders.end() && place->client == holder.client) {
    place->readers |= holder.readers;
    return;
  }
  holders.insert(place, holder);
  ++items_;
  if (holders.size() == holders.capacity()) remove_from(holders, gone);
}

void TrackingTable::remove_from(Holders& holders, Predicate predicate) {
  items_ -= holders.size();
  holders.erase(std::remove_if(holders.begin(), holders.end(), predicate), holders.end());
  items_ += holders.size();
}

TrackingTable::Entries::iterator TrackingTable::remove_from(Entries::iterator entry, Predicate predicate) {
  remove_from(entry->second.holders, predicate);
  if (!entry->second.holders.empty()) return std::next(entry);
  name_bytes_ -= entry->first.size();
  return entries_.erase(entry);
}

void TrackingTable::remove_if(std::string_view key, Predicate predicate) {
  if (const auto found = entries_.find(key); found != entries_.end()) remove_from(found, predicate);
}

void TrackingTable::remove_if(Predicate predicate) {
  for (auto next = entries_.begin(); next != entries_.end();) next = remove_from(next, predicate);
}

// The nodes of a B-tree are about two thirds full, and the allocator rounds a name up by a quarter at most.
size_t TrackingTable::memory_bytes() const {
  const size_t further_holders = items_ - std::min(items_, keys());
  return keys() * sizeof(Entries::value_type) * 3 / 2 + name_bytes_ + name_bytes_ / 4 +
         further_holders * 2 * sizeof(Holder);
}

// Successive calls cycle through the keys. No two keys have the same last read, so at least half of them qualify.
const std::string& TrackingTable::next_victim() {
  const uint64_t newest_old_read = reads_ - keys() / 2;
  for (auto next = entries_.upper_bound(victim_);; ++next) {
    if (next == entries_.end()) next = entries_.begin();
    if (next->second.last_read <= newest_old_read) return victim_ = next->first;
  }
}

}  // namespace capstan
