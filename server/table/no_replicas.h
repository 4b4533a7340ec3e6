// The refusal of min-replicas-to-write. Unlike after a missed write quorum, the command has had no effect.
#pragma once

#include <string_view>

namespace capstan {

inline constexpr std::string_view kNoReplicasError = "NOREPLICAS Not enough good replicas to write.";

}  // namespace capstan
