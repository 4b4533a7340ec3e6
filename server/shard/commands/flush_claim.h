// Admits a write only if its flush fits on the disk. Ordinary writes are covered by the shard's credit, which makes
// them wait for flushes. A write of many keys cannot wait halfway, so it claims its own space.
#pragma once

#include "base/result.h"
#include "quorum/model/record.h"
#include "server/shard/shard_state.h"

namespace capstan {

// The credit covers any record with up to so many keys.
inline constexpr size_t kKeysWithoutClaim = 64;

// kInvalid: the record must not be proposed; the message is for the client. If only earlier writes are in its way, the
// shard flushes them soon.
Result<> claim_flush(ShardState& shard, const Record& record);

}  // namespace capstan
