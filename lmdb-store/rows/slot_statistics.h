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
};

class SlotStatistics {
 public:
  // Changes mod 2^64: what goes down is added as its complement.
  void add(Database database, Slot slot, const SlotStatistic& change) {
    if (!databases_[database]) [[unlikely]]
      databases_[database] = std::make_unique<PerDatabase>();
    PerDatabase& all = *databases_[database];
    all.slots[slot].digest += change.digest;
    if ((change.keys | change.expiring) == 0) return;
    all.slots[slot].keys += change.keys;
    all.slots[slot].expiring += change.expiring;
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
    if (databases_[database]) prefetch_line(&databases_[database]->slots[slot]);
  }
  SlotStatistic at(Database database, Slot slot) const {
    return databases_[database] ? databases_[database]->slots[slot] : SlotStatistic{};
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
      sum += whole_block ? all.blocks[slot / kBlock] : all.slots[slot].keys;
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
      Slot slot = 0;
      for (const SlotStatistic& statistic : databases_[database]->slots) {
        if (statistic.digest != 0) leaves.push_back({merkle_bucket(database, slot), statistic.digest});
        ++slot;
      }
    }
    return leaves;
  }

  // The slot of the key that is number `index` in slot order. Precondition: index < keys(database).
  Slot slot_of_key(Database database, uint64_t index) const {
    const PerDatabase& all = *databases_[database];
    size_t block = 0;
    while (index >= all.blocks[block]) index -= all.blocks[block++];
    size_t slot = block * kBlock;
    while (index >= all.slots[slot].keys) index -= all.slots[slot++].keys;
    return static_cast<Slot>(slot);
  }

 private:
  static constexpr size_t kBlock = 128;
  struct PerDatabase {
    std::array<SlotStatistic, kSlots> slots{};
    std::array<uint64_t, kSlots / kBlock> blocks{};
    uint64_t keys = 0;
    uint64_t expiring = 0;
    uint64_t index_entries = 0;
  };
  std::array<std::unique_ptr<PerDatabase>, kDatabases> databases_;
};

}  // namespace capstan::lmdb_store
