// min-replicas-to-write and the directives that go with it (docs/reference/consistency.md).
#pragma once

#include <cstdint>

namespace capstan {

struct MinReplicasOptions {
  uint32_t replicas = 0;  // besides the one that evaluates the write
  int64_t max_lag_s = 10;
  bool enforces_on_old_data = false;

  bool enabled() const { return replicas != 0 && max_lag_s != 0; }
};

}  // namespace capstan
