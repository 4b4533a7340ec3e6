// The size and the eviction rank of each key of a shard, by sort key (row_key.h). It is separate from the row table, so
// it also covers keys that are only on disk, and costs nothing without an eviction policy.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <array>
#include <cstdint>
#include <vector>

#include "base/ids.h"

namespace capstan {

class EvictionIndex {
 public:
  struct Entry {
    uint32_t words = 0;  // the size, in units of 8 bytes
    uint32_t rank = 0;   // see EvictionRanking
    uint64_t bytes() const { return uint64_t{words} * 8; }
  };
  struct Sample {
    uint64_t id;
    Entry entry;
  };

  uint64_t bytes() const { return evictable_.bytes + pinned_.bytes; }
  uint64_t pinned_bytes() const { return pinned_.bytes; }
  uint64_t evictable_keys() const { return evictable_.keys; }
  uint64_t keys() const { return evictable_.keys + pinned_.keys; }
  uint64_t memory_bytes() const { return sizeof *this + (evictable_.slots + pinned_.slots) * kBytesPerSlot; }

  // Returns nullptr if the key is unknown. The caller may change the rank.
  Entry* find(uint64_t id);
  // A pinned key counts towards the size, but is never sampled.
  void put(uint64_t id, uint64_t size, uint32_t rank, bool pinned);
  void erase(uint64_t id);
  void erase_database(Database database);
  // The next evictable keys in hash order, without repetition. Successive calls cycle through all of them.
  std::vector<Sample> sample(uint64_t count);

 private:
  // Many small tables, so that growing one does not stall the worker.
  static constexpr size_t kParts = 256;
  using Part = absl::flat_hash_map<uint64_t, Entry>;
  static constexpr uint64_t kBytesPerSlot = sizeof(Part::value_type) + 1;

  struct Table {
    std::array<Part, kParts> parts;
    uint64_t keys = 0;
    uint64_t bytes = 0;
    uint64_t slots = 0;  // the capacity of all parts

    Part& part_of(uint64_t id) { return parts[id % kParts]; }
    // Returns false if the key is not in this table.
    bool erase(uint64_t id);
  };
  // The keys of a database, for as long as it is small. Erasing it then takes no pass over the other databases.
  struct DatabaseKeys {
    absl::flat_hash_set<uint64_t> ids;
    bool listed = true;
  };

  void list(uint64_t id);

  Table evictable_;
  Table pinned_;
  std::array<DatabaseKeys, kUserDatabases> databases_;
  uint64_t next_sample_ = 0;
};

}  // namespace capstan
