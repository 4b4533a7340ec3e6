#include "lmdb-store/rows/lost_keys.h"

#include <algorithm>

namespace capstan::lmdb_store {

bool LostKeys::contains(uint64_t key) const {
  const auto at = ranges_.lower_bound(key);
  return at != ranges_.end() && at->second <= key;
}

std::vector<SortKeyRange> LostKeys::ranges(SortKeyRange bounds) const {
  std::vector<SortKeyRange> parts;
  for (auto at = ranges_.lower_bound(bounds.first); at != ranges_.end() && at->second <= bounds.last; ++at) {
    parts.push_back({std::max(at->second, bounds.first), std::min(at->first, bounds.last)});
  }
  return parts;
}

std::vector<MerkleBucket> LostKeys::buckets() const {
  std::vector<MerkleBucket> all;
  for (const auto& [last, first] : ranges_) {
    for (MerkleBucket bucket = sort_key_bucket(first); bucket <= sort_key_bucket(last); ++bucket) {
      if (all.empty() || all.back() != bucket) all.push_back(bucket);
    }
  }
  return all;
}

void LostKeys::add(SortKeyRange range) {
  remove(range);
  const auto before = range.first == 0 ? ranges_.end() : ranges_.find(range.first - 1);
  if (before != ranges_.end()) {
    range.first = before->second;
    ranges_.erase(before);
  }
  ranges_.emplace(range.last, range.first);
}

void LostKeys::remove(SortKeyRange range) {
  for (auto at = ranges_.lower_bound(range.first); at != ranges_.end() && at->second <= range.last;) {
    const auto [last, first] = *at;
    at = ranges_.erase(at);
    if (first < range.first) ranges_.emplace(range.first - 1, first);
    if (last > range.last) ranges_.emplace(last, range.last + 1);
  }
}

std::string LostKeys::encode() const {
  std::string bytes;
  Encoder out(bytes);
  for (const auto& [last, first] : ranges_) {
    out.u64(first);
    out.u64(last);
  }
  return bytes;
}

std::optional<LostKeys> LostKeys::decode(std::string_view bytes) {
  LostKeys lost;
  for (Decoder in(bytes); in.remaining() > 0;) {
    const SortKeyRange range{in.u64(), in.u64()};
    if (!in.ok() || range.first > range.last || !is_valid_sort_key(range.last) ||
        sort_key_database(range.first) != sort_key_database(range.last)) {
      return std::nullopt;
    }
    lost.add(range);
  }
  return lost;
}

}  // namespace capstan::lmdb_store
