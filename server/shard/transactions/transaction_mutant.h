// Deliberate violations of the transaction protocol's rules (docs/internals/model.md, "Transactions"). The simulator
// switches them on one at a time, to show that its checks notice.
#pragma once

#include <cstdint>

#include "base/mutant.h"

namespace capstan {

enum class TransactionMutant : uint8_t {
  kNone,
  kReopensLostBranch,
  kReadersDoNotConfirm,
  kForgetsPreparedLocks,
  kForgetsPreparedStaging,
  kUnconfirmedStatus,
  kPresumesRunningAborted,
  kForgetsDecisionEarly,
  kOverwritesWeakWrites,
  kIgnoresTimeWindows,
  kIgnoresSession,
  kFlushPassesWeakWrites,
  kTakesClaimForReply,
  kCopyDecidesSiblings,
  kConfinesRetries,
  kReadsPassWrites,
  kRunsOverlap,
  kRunsCommitSeparately,
  kScansIgnoreLocks,
  kConvertedRequestsOvertake,
  kOvertakesOwnLog,
  kPassesQueuedRequests,
  kMessagesPassWrites,
  kWeakWritesPassStrong,
  kIgnoresKeys,
  kPublishesBeforeCommits,
  kReleasesBeforeMessages,
  kClosesOverOpenBranches,
  kClosesOverPreparedBranches,
  kCommitsBesideRefusal,
  kWritesPassErrors,
  kPassesConvertedRequests,
  kTimeoutsAddUp,
  kIgnoresProgress,
};

// Apart from TransactionMutant, so that a test can switch on one of each.
enum class RoutingMutant : uint8_t { kNone, kConfinesAllRequests };

}  // namespace capstan
