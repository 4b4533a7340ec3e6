// Checks a history of RPUSH and LRANGE for strict serializability, by the method of Elle (Kingsbury and Alvaro, 2020).
// Values are unique, so a list's final value gives the order of its appends, and a read names the version that it saw.
// The history is strictly serializable if these dependencies and the order in real time form no cycle.
#pragma once

#include <span>
#include <string>

#include "simulation/transaction_history.h"

namespace capstan {

// Looks only at keys of the kind transaction_keys::kLog. Returns the violation, or an empty string.
std::string check_list_appends(std::span<const ObservedTransaction> history, const FinalValues& final_values);

}  // namespace capstan
