#include "lmdb-store/rows/lost_keys.h"

#include <algorithm>

#include "base/hash.h"

namespace capstan::lmdb_store {
namespace {

// In place of a range's first key: a bucket and its digest follow.
constexpr uint64_t kLostDigestMark = UINT64_MAX;

}  // namespace

SortKeyRange SortKeyRange::of_key(Database database, std::string_view key) {
  const uint64_t sort = sort_key(database, slot_of(key), hash64(key));
  return {sort, sort};
}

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
  forget_digests(range);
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
    forget_digests({std::max(first, range.first), std::min(last, range.last)});
    if (first < range.first) ranges_.emplace(range.first - 1, first);
    if (last > range.last) ranges_.emplace(last, range.last + 1);
  }
}

void LostKeys::merge(const LostKeys& more, const std::vector<MerkleBucket>& in_buckets) {
  for (const MerkleBucket bucket : in_buckets) {
    const SortKeyRange whole = SortKeyRange::of_bucket(bucket);
    const std::optional<uint64_t> before = ranges(whole).empty() ? 0 : digest(bucket), added = more.digest(bucket);
    bool overlaps = false;  // then the added digest may be that of an unverified copy
    for (const SortKeyRange& range : more.ranges(whole)) {
      overlaps |= !ranges(range).empty();
      add(range);
    }
    if (before && added && !overlaps) set_digest(bucket, *before + *added);
  }
}

std::optional<uint64_t> LostKeys::digest(MerkleBucket bucket) const {
  const auto found = digests_.find(SortKeyRange::of_bucket(bucket).last);
  return found == digests_.end() ? std::nullopt : std::optional(found->second);
}

void LostKeys::set_digest(MerkleBucket bucket, uint64_t sum) {
  const SortKeyRange whole = SortKeyRange::of_bucket(bucket);
  if (!ranges(whole).empty()) digests_[whole.last] = sum;
}

void LostKeys::forget_digests(SortKeyRange range) {
  digests_.erase(digests_.lower_bound(range.first), digests_.upper_bound(range.last | sort_key_hash(UINT64_MAX)));
}

std::string LostKeys::encode() const {
  std::string bytes;
  Encoder out(bytes);
  for (const auto& [last, first] : ranges_) {
    out.u64(first);
    out.u64(last);
  }
  for (const auto& [last, sum] : digests_) {
    out.u64(kLostDigestMark);
    out.u64(last);
    out.u64(sum);
  }
  return bytes;
}

std::optional<LostKeys> LostKeys::decode(std::string_view bytes) {
  LostKeys lost;
  for (Decoder in(bytes); in.remaining() > 0;) {
    const SortKeyRange range{in.u64(), in.u64()};
    if (range.first == kLostDigestMark && is_valid_sort_key(range.last)) {
      lost.set_digest(sort_key_bucket(range.last), in.u64());
      if (in.ok()) continue;
    }
    if (!in.ok() || range.first > range.last || !is_valid_sort_key(range.last) ||
        sort_key_database(range.first) != sort_key_database(range.last)) {
      return std::nullopt;
    }
    lost.add(range);
  }
  return lost;
}

}  // namespace capstan::lmdb_store
