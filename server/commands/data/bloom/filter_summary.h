// Facts about a Bloom filter for commands on keys of any type.
#pragma once

#include <cstdint>

#include "server/eval/evaluation.h"

namespace capstan {

// The count that BF.CARD replies, or 0 for a malformed or partly loaded filter. Precondition: the key is a filter.
uint64_t bloom_item_count(Evaluation& evaluation, const KeyRef& key);

}  // namespace capstan
