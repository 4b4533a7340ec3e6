// Deliberate violations of the rules for moving slots (docs/internals/model.md, "Moving slots"). The simulator switches
// them on one at a time, to show that its checks notice.
#pragma once

#include <cstdint>

#include "base/mutant.h"

namespace capstan::cluster {

enum class TransferMutant : uint8_t {
  kNone,
  kReportsBeforeWritesSettle,
  kAcceptsEarlierReports,
  kIgnoresNodesWithoutReplica,
  kCancelsOnlyInTheMap,
};

}  // namespace capstan::cluster
