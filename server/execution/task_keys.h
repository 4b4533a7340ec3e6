// The keys that a STRONG task may read or change, for deciding which unsettled weak writes it has to wait for.
#pragma once

#include <absl/container/inlined_vector.h>

#include <cstdint>

namespace capstan {

class Shard;
struct Task;

struct TaskKeys {
  static TaskKeys of(const Task& task);

  // The hash64 of each key that it names or watches. A script's other arguments count as keys too.
  absl::InlinedVector<uint64_t, 4> hashes;
  bool uses_all_keys = false;  // as a scan or a flush does
  bool has_keyless_script = false;
};

// On the shard's leader: whether the task's reply depends on an unsettled weak write. A script counts only with
// its arguments.
bool depends_on_unsettled_writes(const Task& task, const Shard& shard);

}  // namespace capstan
