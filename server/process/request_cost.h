// Estimates the memory that a write needs on the node where it needs most, from its size alone.
#pragma once

#include <cstdint>

namespace capstan {

// Of one command, or of all the commands of a transaction.
struct RequestSize {
  uint64_t bytes = 0;  // of the arguments
  uint64_t arguments = 0;
  uint64_t commands = 1;
};

inline uint64_t request_cost(const RequestSize& size, bool is_clustered) {
  const uint64_t copies = is_clustered ? 5 : 4;
  constexpr uint64_t kBytesPerArgument = 200;
  constexpr uint64_t kBytesPerCommand = 200;
  return copies * size.bytes + kBytesPerArgument * size.arguments + kBytesPerCommand * size.commands;
}

}  // namespace capstan
