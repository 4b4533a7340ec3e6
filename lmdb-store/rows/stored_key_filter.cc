#include "lmdb-store/rows/stored_key_filter.h"

#include <algorithm>
#include <utility>

#include "base/hash.h"

namespace capstan::lmdb_store {
namespace {

// Returns the index of the key's word, and its five bits.
std::pair<uint64_t, uint64_t> filter_bits(uint64_t sort_key, uint64_t words) {
  const uint64_t hash = hash64(std::string_view(reinterpret_cast<const char*>(&sort_key), sizeof sort_key));
  uint64_t mask = 0;
  for (unsigned shift = 0; shift < 30; shift += 6) mask |= uint64_t{1} << ((hash >> shift) % 64);
  return {(hash >> 30) % words, mask};
}

}  // namespace

bool StoredKeyFilter::Bits::excludes(uint64_t sort_key) const {
  if (size == 0) return false;
  const auto [index, mask] = filter_bits(sort_key, size);
  return (words.get()[index] & mask) != mask;
}

void StoredKeyFilter::Bits::add(uint64_t sort_key) {
  if (!excludes(sort_key)) return;
  const auto [index, mask] = filter_bits(sort_key, size);
  words.get()[index] |= mask;
  ++keys;
}

void StoredKeyFilter::reset() { *this = {}; }

std::optional<uint64_t> StoredKeyFilter::plan_walk(uint64_t keys, uint64_t max_bytes) {
  // Keys per word. A filter that starts nearly full would be replaced again and again.
  constexpr uint64_t kUsualStart = 4;
  constexpr uint64_t kFullestStart = 6;
  constexpr uint64_t kFull = 8;
  const uint64_t max_words = max_bytes / sizeof(uint64_t);
  if (std::max(complete_.size, next_.size) > max_words) reset();
  if (next_.size != 0) return walked_;
  const uint64_t words = std::min(keys / kUsualStart + 1, max_words);
  if (complete_.keys < complete_.size * kFull || keys >= words * kFullestStart) return std::nullopt;
  // calloc() need not touch the memory, which would stall the worker.
  next_.words.reset(static_cast<uint64_t*>(std::calloc(words, sizeof(uint64_t))));
  if (!next_.words) return std::nullopt;
  next_.size = words;
  return walked_;
}

void StoredKeyFilter::add_walked(std::span<const uint64_t> sort_keys, uint64_t end) {
  if (next_.size == 0) return;
  for (const uint64_t sort_key : sort_keys) next_.add(sort_key);
  walked_ = end == kEnd ? 0 : end;
  if (end == kEnd) complete_ = std::exchange(next_, {});
}

}  // namespace capstan::lmdb_store
