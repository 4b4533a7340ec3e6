// Bounds the size of a read's reply by the size of its keys, before the read runs.
#pragma once

#include <cstdint>

namespace capstan {

class Shard;
struct Task;

// Returns UINT64_MAX if the keys do not bound the reply, or their size is not known without the read pool. It is an
// estimate for taking turns, and no limit.
uint64_t reply_bound(const Task& task, Shard& shard);

}  // namespace capstan
