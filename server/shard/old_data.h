// Tells whether a shard has keys of a release that ignored maxmemory or min-replicas-to-write. Such a directive applies
// to the shard only after a confirmation.
#pragma once

#include <string_view>

#include "base/identity_tag.h"
#include "lmdb-store/keyspace/keyspace.h"

namespace capstan {

// The generation of the oldest release that has written the applied state.
Generation data_generation(lmdb_store::Keyspace& keyspace);

// A clock does not move with the keys of a split or merge, so their target stores this key in kSystemDatabase.
// Precondition: the generation is not the newest.
constexpr std::string_view old_data_key(Generation generation) {
  return generation == Generation::kUntagged ? "old data" : "old data 1";
}

}  // namespace capstan
