// Where a replica stands on its way back after a start or an absence (docs/internals/model.md). The state is derived
// from the replica's parts each time it is asked for, so it cannot disagree with them.
#pragma once

#include <cstdint>

namespace capstan {

struct RecoveryFacts {
  bool is_in_transfer = false;       // a state transfer or a repair has begun to replace its keys
  bool has_group_state = false;      // its keys are a state that the group has had, with this node's own writes
  bool applies_own_journal = false;  // it holds records that it has not applied since its start
  bool gives_way = false;            // it needs a transfer, and its data centre has a newer replica
  bool fetches_history = false;      // from another replica's log history
};

// In the order in which a replica may do more.
enum class RecoveryState : uint8_t {
  kTransferring,  // it holds parts of two states
  kWaiting,       // it needs another node: it is new, or its keys are newer than the records that it holds
  kReplaying,     // it may become whole without another node
  kGivingWay,     // it is whole and can be a source, but leaves its clients to the newer replica
  kFetching,      // it serves, although it knows that it is far behind
  kServing,
};

constexpr RecoveryState recovery_state(const RecoveryFacts& facts) {
  if (facts.is_in_transfer) return RecoveryState::kTransferring;
  if (!facts.has_group_state) return facts.applies_own_journal ? RecoveryState::kReplaying : RecoveryState::kWaiting;
  if (facts.gives_way) return RecoveryState::kGivingWay;
  return facts.fetches_history ? RecoveryState::kFetching : RecoveryState::kServing;
}

// The replica may be written to, repaired from and copied.
constexpr bool is_whole(RecoveryState state) { return state >= RecoveryState::kGivingWay; }
constexpr bool serves_weak_levels(RecoveryState state) { return state >= RecoveryState::kFetching; }

}  // namespace capstan
