#include "server/commands/data/keys/slot_walk.h"

#include <algorithm>

#include "server/commands/data/common/slicing.h"

namespace capstan {
namespace {

// Removed keys leave rows behind for a while; what is left of them should not cost a turn each.
constexpr uint64_t kFewestRows = 100;

}  // namespace

bool SlotWalk::advance(lmdb_store::Keyspace& keyspace, int64_t now_ms) {
  const uint64_t wanted = std::min(count_, keyspace.slots().at(database_, slot_).keys);
  if (keys_.size() >= wanted) return false;
  std::vector<lmdb_store::ScannedKey> found;
  uint64_t next = 0;
  keyspace.scanner().scan(database_, position_, std::clamp(wanted - keys_.size(), kFewestRows, kSliceBudget), now_ms,
                          found, next);
  for (auto& key : found) {
    if (keys_.size() >= wanted || slot_of(key.name) != slot_) return false;
    keys_.push_back(std::move(key.name));
  }
  position_ = next;
  return next != 0 && next < first_position(static_cast<Slot>(slot_ + 1));
}

}  // namespace capstan
