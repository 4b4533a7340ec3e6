#include "quorum/writers/last_write_index.h"

#include <utility>

#include "base/hash.h"

namespace capstan {
namespace {

uint64_t filter_bits_of(uint32_t hash) {
  constexpr unsigned kBitsPerKey = 5;
  const uint64_t mixed = mix64(hash, 0);
  uint64_t bits = 0;
  for (unsigned i = 0; i < kBitsPerKey; ++i) bits |= uint64_t{1} << ((mixed >> (6 * i)) % 64);
  return bits;
}

}  // namespace

void LastWriteIndex::Filter::add(uint32_t hash) {
  words[hash % words.size()] |= filter_bits_of(hash);
  ++keys;
}

uint64_t LastWriteIndex::Filter::find(uint32_t hash) const {
  return !words.empty() && (filter_bits_of(hash) & ~words[hash % words.size()]) == 0 ? position : 0;
}

uint64_t LastWriteIndex::memory_bytes() const {
  return queued_.size() * sizeof(Write) + table_.capacity() * (sizeof(Table::value_type) + 1) +
         (older_filter_.words.size() + newer_filter_.words.size()) * sizeof(uint64_t);
}

void LastWriteIndex::add(const Record& record, uint64_t position) {
  for (const KeyEffect& effect : record.keys) add(hash64(effect.key), position);
  if (!record.clears.empty()) add_all_keys(position);
}

void LastWriteIndex::settle(uint64_t position) {
  settled_ = position;
  while (!queued_.empty() && full_position(queued_.front().position) <= settled_) queued_.pop_front();
  for (Filter* const filter : {&older_filter_, &newer_filter_}) {
    if (filter->position <= settled_) *filter = Filter();
  }
  if (settled_ < newest_ || table_.empty()) return;
  table_ = Table();
  sweep_size_ = kMinSweptKeys;
}

uint64_t LastWriteIndex::find(uint64_t hash) const {
  while (!queued_.empty()) index_oldest();
  const auto low = static_cast<uint32_t>(hash);
  const auto found = table_.find(low);
  const uint64_t own =
      found != table_.end() ? full_position(found->second) : std::max(older_filter_.find(low), newer_filter_.find(low));
  const uint64_t position = std::max(own, all_keys_);
  return position > settled_ ? position : 0;
}

void LastWriteIndex::index_oldest() const {
  table_[queued_.front().hash] = queued_.front().position;
  queued_.pop_front();
  if (table_.size() > sweep_size_) sweep();
}

// Drops the settled writes. The table may exceed kExactKeys by an eighth, so that sweeps stay rare.
void LastWriteIndex::sweep() const {
  Table unsettled;
  unsettled.reserve(table_.size());
  for (const auto& [hash, position] : table_) {
    if (full_position(position) > settled_) unsettled.emplace(hash, position);
  }
  table_ = std::move(unsettled);
  if (table_.size() > kExactKeys) move_table_to_filter();
  sweep_size_ = std::clamp(2 * table_.size(), kMinSweptKeys, kExactKeys + kExactKeys / 8);
}

void LastWriteIndex::move_table_to_filter() const {
  if (newer_filter_.is_full() && older_filter_.words.empty()) std::swap(older_filter_, newer_filter_);
  if (newer_filter_.words.empty()) newer_filter_.words.resize(filter_bytes_ / sizeof(uint64_t));
  for (const auto& [hash, position] : table_) {
    newer_filter_.add(hash);
    newer_filter_.position = std::max(newer_filter_.position, full_position(position));
  }
  table_ = Table();
}

}  // namespace capstan
