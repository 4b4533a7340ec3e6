#include "server/client/tracking/tracking_table.h"

#include <algorithm>

namespace capstan {

void TrackingTable::add(std::string_view key, Holder holder, Predicate gone) {
  Holders& holders = holders_[std::string(key)];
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

void TrackingTable::remove_if(std::string_view key, Predicate predicate) {
  const auto found = holders_.find(key);
  if (found == holders_.end()) return;
  remove_from(found->second, predicate);
  if (found->second.empty()) holders_.erase(found);
}

void TrackingTable::remove_if(Predicate predicate) {
  for (auto next = holders_.begin(); next != holders_.end();) {
    remove_from(next->second, predicate);
    next = next->second.empty() ? holders_.erase(next) : std::next(next);
  }
}

const std::string& TrackingTable::next_victim() {
  const auto next = holders_.upper_bound(victim_);
  return victim_ = (next == holders_.end() ? holders_.begin() : next)->first;
}

}  // namespace capstan
