#include "server/shard/eviction/eviction_index.h"

#include <algorithm>
#include <utility>

#include "lmdb-store/rows/row_key.h"

namespace capstan {

bool EvictionIndex::Table::erase(uint64_t id) {
  if (keys == 0) return false;
  const auto found = part_of(id).find(id);
  if (found == part_of(id).end()) return false;
  bytes -= found->second.bytes();
  --keys;
  part_of(id).erase(found);
  return true;
}

void EvictionIndex::list(uint64_t id) {
  constexpr size_t kMaxListedKeys = 4096;
  DatabaseKeys& database = databases_[lmdb_store::sort_key_database(id)];
  if (!database.listed) return;
  database.ids.insert(id);
  if (database.ids.size() > kMaxListedKeys) database = {{}, false};
}

EvictionIndex::Entry* EvictionIndex::find(uint64_t id) {
  for (Table* const table : {&evictable_, &pinned_}) {
    Part& part = table->part_of(id);
    if (const auto found = part.find(id); found != part.end()) return &found->second;
  }
  return nullptr;
}

void EvictionIndex::put(uint64_t id, uint64_t size, uint32_t rank, bool pinned) {
  Table& table = pinned ? pinned_ : evictable_;
  Part& part = table.part_of(id);
  const size_t old_slots = part.capacity();
  const auto [slot, added] = part.try_emplace(id);
  table.slots += part.capacity() - old_slots;
  if (added && !(pinned ? evictable_ : pinned_).erase(id)) list(id);
  table.keys += added;
  table.bytes -= slot->second.bytes();
  slot->second = {static_cast<uint32_t>(std::min<uint64_t>((size + 7) / 8, UINT32_MAX)), rank};
  table.bytes += slot->second.bytes();
}

void EvictionIndex::erase(uint64_t id) {
  if (!evictable_.erase(id)) pinned_.erase(id);
  DatabaseKeys& database = databases_[lmdb_store::sort_key_database(id)];
  if (database.listed) database.ids.erase(id);
}

void EvictionIndex::erase_database(Database database) {
  const DatabaseKeys keys = std::exchange(databases_[database], {});
  for (const uint64_t id : keys.ids) erase(id);
  if (keys.listed) return;
  for (Table* const table : {&evictable_, &pinned_}) {
    for (Part& part : table->parts) {
      for (auto next = part.begin(); next != part.end();) {
        const uint64_t id = (next++)->first;
        if (lmdb_store::sort_key_database(id) == database) table->erase(id);
      }
      if (part.empty()) table->slots -= std::exchange(part, Part()).capacity();
    }
  }
}

std::vector<EvictionIndex::Sample> EvictionIndex::sample(uint64_t count) {
  std::vector<Sample> samples;
  count = std::min(count, evictable_.keys);
  if (count == 0) return samples;
  samples.reserve(count);
  uint64_t part = next_sample_ % kParts;
  // If that key is gone, the rest of its part waits for the next cycle.
  for (auto next = evictable_.part_of(part).find(next_sample_);; ++next) {
    while (next == evictable_.part_of(part).end()) next = evictable_.part_of(++part).begin();
    next_sample_ = next->first;
    if (samples.size() == count) return samples;
    samples.push_back({next->first, next->second});
  }
}

}  // namespace capstan
