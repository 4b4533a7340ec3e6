// Deliberate violations of the rules for moving slots (docs/model.md, "Moving slots"). The simulator switches them on
// one at a time, to show that its checks notice. Nothing else may set one.
#pragma once

#include <cstdint>

namespace capstan::cluster {

enum class TransferMutant : uint8_t {
  kNone,
  kReportsBeforeWritesSettle,
  kAcceptsEarlierReports,
  kIgnoresNodesWithoutReplica,
  kCancelsOnlyInTheMap,
};

inline TransferMutant active_transfer_mutant = TransferMutant::kNone;
inline bool is_mutant(TransferMutant mutant) { return active_transfer_mutant == mutant; }

}  // namespace capstan::cluster
