#include "quorum/writers/last_write_index.h"

#include <utility>

#include "base/hash.h"

namespace capstan {

void LastWriteIndex::add(const Record& record, uint64_t position) {
  for (const KeyEffect& effect : record.keys) add(hash64(effect.key), position);
  if (!record.clears.empty()) add_all_keys(position);
}

void LastWriteIndex::settle(uint64_t position) {
  settled_ = position;
  while (!queued_.empty() && full_position(queued_.front().position) <= settled_) queued_.pop_front();
  if (settled_ < newest_ || table_.empty()) return;
  table_ = Table();
  sweep_size_ = kMinSweptKeys;
}

uint64_t LastWriteIndex::find(uint64_t hash) const {
  while (!queued_.empty()) index_oldest();
  const auto found = table_.find(static_cast<uint32_t>(hash));
  const uint64_t position = std::max(all_keys_, found == table_.end() ? 0 : full_position(found->second));
  return position > settled_ ? position : 0;
}

void LastWriteIndex::index_oldest() const {
  table_[queued_.front().hash] = queued_.front().position;
  queued_.pop_front();
  if (table_.size() > sweep_size_) sweep();
}

// Drops the settled writes. The table may exceed the capacity by an eighth, so that sweeps stay rare.
void LastWriteIndex::sweep() const {
  const auto is_unsettled = [this](const auto& entry) { return full_position(entry.second) > settled_; };
  const auto unsettled = static_cast<size_t>(std::count_if(table_.begin(), table_.end(), is_unsettled));
  if (unsettled > capacity_) {
    all_keys_ = newest_;
    table_ = Table();
    queued_.clear();
  } else if (unsettled < table_.size()) {
    Table kept;
    kept.reserve(unsettled);
    for (const auto& entry : table_) {
      if (is_unsettled(entry)) kept.insert(entry);
    }
    table_ = std::move(kept);
  }
  sweep_size_ = std::clamp(2 * table_.size(), kMinSweptKeys, capacity_ + capacity_ / 8);
}

}  // namespace capstan
