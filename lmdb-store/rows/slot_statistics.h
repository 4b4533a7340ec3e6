// Per database and slot: how many keys there are, how many of them have a TTL, and the sum of their digests (the Merkle
// leaves). Kept up to date at each join; what DBSIZE, CLUSTER COUNTKEYSINSLOT, RANDOMKEY and anti-entropy read. One
// worker's.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <vector>

#include "base/ids.h"
#include "base/prefetch.h"
#include "base/slot.h"
#include "quorum/repair/merkle_tree.h"

namespace capstan::lmdb_store {

struct SlotStatistic {
  uint64_t digest = 0;
  uint64_t keys = 0;
  uint64_t expiring = 0;  // keys with a TTL

  // A leftover TTL element counts in the digest, but not as a key.
  bool empty() const { return keys == 0 && digest == 0; }
  void operator+=(const SlotStatistic& change) {
    *this = {digest + change.digest, keys + change.keys, expiring + change.expiring};
  }
};

class SlotStatistics {
 public:
  // Changes mod 2^64: what goes down is added as its complement.
  [[gnu::always_inline]] void add(Database database, Slot slot, const SlotStatistic& change) {
    if (!databases_[database] || !databases_[database]->slots[slot / kBlock]) [[unlikely]]
      make_block(database, slot);
    PerDatabase& all = *databases_[database];
    SlotStatistic& statistic = (*all.slots[slot / kBlock])[slot % kBlock];
    statistic.digest += change.digest;
    if ((change.keys | change.expiring) == 0) return;
    statistic.keys += change.keys;
    statistic.expiring += change.expiring;
    all.blocks[slot / kBlock] += change.keys;
    all.keys += change.keys;
    all.expiring += change.expiring;
  }
  // Precondition: add() was called for the database since its last clear().
  void add_index_entries(Database database, uint64_t change) { databases_[database]->index_entries += change; }
  // The expiry index has an entry for each key with a TTL, and the others are for hashes with field TTLs.
  uint64_t keys_with_expiring_fields(Database database) const {
    const uint64_t entries = databases_[database] ? databases_[database]->index_entries : 0;
    return static_cast<int64_t>(entries - expiring(database)) > 0 ? entries - expiring(database) : 0;
  }
  void prefetch(Database database, Slot slot) const {
    if (const SlotStatistic* const statistic = find(database, slot)) prefetch_line(statistic);
  }
  SlotStatistic at(Database database, Slot slot) const {
    const SlotStatistic* const statistic = find(database, slot);
    return statistic ? *statistic : SlotStatistic{};
  }
  uint64_t keys(Database database) const { return databases_[database] ? databases_[database]->keys : 0; }
  uint64_t expiring(Database database) const { return databases_[database] ? databases_[database]->expiring : 0; }
  // The same for the slots from `first` on and before `end`.
  uint64_t keys(Database database, Slot first, Slot end) const {
    if (!databases_[database]) return 0;
    const PerDatabase& all = *databases_[database];
    uint64_t sum = 0;
    for (size_t slot = first; slot < end;) {
      const bool whole_block = slot % kBlock == 0 && slot + kBlock <= end;
      sum += whole_block ? all.blocks[slot / kBlock] : at(database, static_cast<Slot>(slot)).keys;
      slot += whole_block ? kBlock : 1;
    }
    return sum;
  }
  uint64_t expiring(Database database, Slot first, Slot end) const {
    if (keys(database, first, end) == keys(database)) return expiring(database);
    uint64_t sum = 0;
    for (Slot slot = first; slot < end; ++slot) sum += at(database, slot).expiring;
    return sum;
  }
  void clear(Database database) { databases_[database].reset(); }

  // The non-empty leaves, in ascending order.
  std::vector<MerkleLeaf> merkle_leaves() const {
    std::vector<MerkleLeaf> leaves;
    for (Database database = 0; database < kDatabases; ++database) {
      if (!databases_[database]) continue;
      for (Slot slot = 0; slot < kSlots; ++slot) {
        const uint64_t digest = at(database, slot).digest;
        if (digest != 0) leaves.push_back({merkle_bucket(database, slot), digest});
      }
    }
    return leaves;
  }

  // The slot of the key that is number `index` in slot order. Precondition: index < keys(database).
  Slot slot_of_key(Database database, uint64_t index) const {
    const PerDatabase& all = *databases_[database];
    size_t block = 0;
    while (index >= all.blocks[block]) index -= all.blocks[block++];
    const Block& slots = *all.slots[block];
    size_t slot = 0;
    while (index >= slots[slot].keys) index -= slots[slot++].keys;
    return static_cast<Slot>(block * kBlock + slot);
  }

 private:
  static constexpr size_t kBlock = 128;
  using Block = std::array<SlotStatistic, kBlock>;
  struct PerDatabase {
    std::array<std::unique_ptr<Block>, kSlots / kBlock> slots;  // made on demand: a shard may own few slots
    std::array<uint64_t, kSlots / kBlock> blocks{};
    uint64_t keys = 0;
    uint64_t expiring = 0;
    uint64_t index_entries = 0;
  };

  [[gnu::noinline]] void make_block(Database database, Slot slot) {
    if (!databases_[database]) databases_[database] = std::make_unique<PerDatabase>();
    databases_[database]->slots[slot / kBlock] = std::make_unique<Block>();
  }
  const SlotStatistic* find(Database database, Slot slot) const {
    const Block* const block = databases_[database] ? databases_[database]->slots[slot / kBlock].get() : nullptr;
    return block ? &(*block)[slot % kBlock] : nullptr;
  }

  std::array<std::unique_ptr<PerDatabase>, kDatabases> databases_;
};

}  // namespace capstan::lmdb_store
