// How much of a node's memory one request may need (docs/reference/storage.md, "Large requests"). A request that needs
// more would endanger the node even if it were alone, so it is refused without effect.
#pragma once

#include <cstdint>
#include <string>

#include "formats/protocol/request_cost.h"

namespace capstan {

struct RequestLimit {
  uint64_t bytes = UINT64_MAX;
  bool is_clustered = false;

  // `machine_memory` is 0 if it is not known, and there is then no limit.
  static RequestLimit of_node(uint64_t machine_memory, bool is_clustered);

  uint64_t cost(const RequestSize& size) const { return request_cost(size, is_clustered); }
  bool allows(const RequestSize& size) const { return cost(size) <= bytes; }
  // Returns the error for a request of this size, without the leading '-'.
  std::string error(const RequestSize& size) const;
  // The same for a request whose evaluation turned out to need at least so much memory.
  std::string error(uint64_t needed_bytes) const;
};

}  // namespace capstan
