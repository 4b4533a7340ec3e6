// Checks of one shard after the cluster has healed and converged. Each returns the violation, or an empty string.
//
// The linearizability check knows the order that the cluster itself chose: the log's. A command with an effect stands
// at its record's index, one without behind the last record that its evaluation saw. The history is linearizable in
// that order if every reply matches the model, and if a command that began after another one had ended does not stand
// before it. A command with an unknown outcome stands at its record, if the log has it. A blocking command stands where
// it got its element or timed out.
#pragma once

#include "simulation/machines/simulated_cluster.h"
#include "simulation/simulation_history.h"

namespace capstan {

// Shortened, for messages.
std::string describe_commands(const std::vector<CommandWords>& commands);

// All checks.
std::string check_simulation(const SimulationHistory& history, const SimulatedCluster& cluster);
// Every replica equals the plain model's join of all records.
std::string check_join(const SimulationHistory& history, const SimulatedCluster& cluster);

}  // namespace capstan
