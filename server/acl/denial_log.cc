#include "server/acl/denial_log.h"

#include <algorithm>

namespace capstan::acl {

void DenialLog::add(Entry entry, size_t max_entries) {
  constexpr size_t kMaxNameBytes = 1024;
  constexpr size_t kComparedEntries = 10;
  constexpr int64_t kGroupingMs = 60'000;
  for (std::string* const name : {&entry.object, &entry.username}) {
    if (name->size() > kMaxNameBytes) *name = name->substr(0, kMaxNameBytes);
  }
  const std::lock_guard lock(mutex_);
  const auto end = std::next(entries_.begin(), static_cast<ptrdiff_t>(std::min(kComparedEntries, entries_.size())));
  const auto earlier = std::find_if(entries_.begin(), end, [&entry](const Entry& other) {
    return other.reason == entry.reason && other.context == entry.context && other.object == entry.object &&
           other.username == entry.username && entry.time_ms - other.time_ms <= kGroupingMs;
  });
  ++totals_[entry.reason];
  entry.id = earlier != end ? earlier->id : next_id_++;
  entry.created_ms = earlier != end ? earlier->created_ms : entry.updated_ms;
  if (earlier != end) {
    entry.count += earlier->count;
    entries_.erase(earlier);
  }
  entries_.push_front(std::move(entry));
  while (entries_.size() > max_entries) entries_.pop_back();
}

std::vector<DenialLog::Entry> DenialLog::newest(size_t count) const {
  const std::lock_guard lock(mutex_);
  return {entries_.begin(), std::next(entries_.begin(), static_cast<ptrdiff_t>(std::min(count, entries_.size())))};
}

uint64_t DenialLog::total(std::string_view reason) const {
  const std::lock_guard lock(mutex_);
  const auto found = totals_.find(reason);
  return found == totals_.end() ? 0 : found->second;
}

void DenialLog::reset_totals() {
  const std::lock_guard lock(mutex_);
  totals_.clear();
}

void DenialLog::clear() {
  const std::lock_guard lock(mutex_);
  entries_.clear();
}

}  // namespace capstan::acl
