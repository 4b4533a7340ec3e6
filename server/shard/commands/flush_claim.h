// Admits a write only if its flush fits on the disk. Ordinary writes are covered by the shard's credit, which makes
// them wait for flushes. A write of many keys or elements cannot wait halfway, so it claims its own space.
//
// These functions return kInvalid if the record must not be proposed. The message is for the client.
#pragma once

#include <algorithm>

#include "base/result.h"
#include "quorum/model/record.h"
#include "server/shard/shard_state.h"

namespace capstan {

// The credit covers a record with up to so many keys, each with up to so many elements.
inline constexpr size_t kChangesWithoutClaim = 64;

inline bool changes_many_elements(const KeyEffect& key) {
  return key.elements.size() + key.packed.count > kChangesWithoutClaim;
}
inline bool needs_flush_claim(const Record& record) {
  return record.keys.size() > kChangesWithoutClaim || std::ranges::any_of(record.keys, changes_many_elements);
}

Error too_large_for_disk();
// If only earlier writes are in the record's way, the shard flushes them soon.
Result<> claim_flush(ShardState& shard, const Record& record);
// For the row in which a transaction across shards stores its writes until it commits, even if it only deletes.
Result<> claim_prepared_row(const ShardState& shard, uint64_t bytes);

}  // namespace capstan
