// Checks of a run with transactions across shards, after the cluster has healed. Each returns the violation, or an
// empty string.
#pragma once

#include <span>

#include "simulation/machines/simulated_cluster.h"
#include "simulation/simulation_history.h"
#include "simulation/transaction_history.h"

namespace capstan {

// The lists are strictly serializable, every audit finds all money and all coins, MSETNX sets both keys or none, and a
// transaction sees its client's earlier weak writes.
std::string check_transactions(std::span<const ObservedTransaction> history, const FinalValues& final_values,
                               uint32_t shards);

// Each member that a weak write added to a shard's pool was taken by one transaction or is still there, and the
// counters add up to the weak increments. A write that all replicas lost with their power does not count. `shards` has
// the history of each shard.
std::string check_weak_writes(std::span<const ObservedTransaction> history, const FinalValues& final_values,
                              std::span<const SimulationHistory* const> shards, const SimulatedCluster& cluster);

// The same by the clients' replies alone. Precondition: no fault has destroyed an acknowledged write.
std::string check_acknowledged_weak_writes(std::span<const ObservedTransaction> history,
                                           std::span<const ObservedTransaction> weak_writes,
                                           const FinalValues& final_values);

// Names a lock, branch, decision, row or request of a transaction that some node still has.
std::string find_transaction_remains(SimulatedCluster& cluster);

}  // namespace capstan
