// The memory that keys take when they are loaded: MEMORY USAGE of one, and CAPSTAN BIGKEYS, which scans for the
// largest.
#pragma once

#include "server/eval/evaluation.h"
#include "server/table/command.h"

namespace capstan {

// Returns nullopt if the command has to run again, because a large collection is measured in slices. Reads up to
// `budget` bytes, and subtracts them. Precondition: the key exists, and is of that kind.
std::optional<uint64_t> key_memory(Evaluation& evaluation, const KeyRef& key, ElementKind kind, uint64_t& budget);
// For one run of the command.
uint64_t measuring_budget(const Call& call);

Outcome capstan_bigkeys(Call& call);

}  // namespace capstan
