// Reads the digest of a key outside a command. The digest changes with every change of the key.
// Belongs to the shard's worker.
#pragma once

#include <optional>

#include "server/shard/commands/missing_rows.h"
#include "server/shard/lock_gate.h"

namespace capstan {

class KeyDigests {
 public:
  // The references outlive the object.
  KeyDigests(ShardState& shard, LockGate& lock_gate, MissingRows& missing_rows, DatabaseNumbers& numbers)
      : shard_(shard), lock_gate_(lock_gate), missing_rows_(missing_rows), numbers_(numbers) {}

  // For WATCH: of the key as a command at that level would see it; 0 if it is missing or has expired. Returns nullopt
  // if the row has to be fetched first. The key has the client's database number.
  std::optional<uint64_t> visible(const KeyRef& key, Level level, int64_t now_ms);
  // Call it before a series of visible(), whose missing rows are then fetched together.
  void forget_missing_rows() { missing_rows_.clear(); }
  // For quorum reads: of the applied state, even if the key has expired. Returns nullopt if the row is not in memory,
  // locked or damaged. It also differs between replicas whose DatabaseMaps differ.
  std::optional<uint64_t> applied(const KeyRef& key);

 private:
  std::optional<uint64_t> stored(const KeyRef& key, Level level, int64_t now_ms);

  ShardState& shard_;
  LockGate& lock_gate_;
  MissingRows& missing_rows_;
  DatabaseNumbers& numbers_;
};

}  // namespace capstan
