// Deliberate violations of the transaction protocol's rules (docs/model.md, "Transactions"). The simulator switches
// them on one at a time, to show that its checks notice. Nothing else may set one.
#pragma once

#include <cstdint>

namespace capstan {

enum class TransactionMutant : uint8_t {
  kNone,
  kReopensLostBranch,
  kReadersDoNotConfirm,
  kForgetsPreparedLocks,
  kUnconfirmedStatus,
  kPresumesRunningAborted,
  kForgetsDecisionEarly,
  kOverwritesWeakWrites,
};

inline TransactionMutant active_transaction_mutant = TransactionMutant::kNone;
inline bool is_mutant(TransactionMutant mutant) { return active_transaction_mutant == mutant; }

}  // namespace capstan
