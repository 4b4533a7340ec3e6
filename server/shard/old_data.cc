#include "server/shard/old_data.h"

#include <algorithm>

namespace capstan {
namespace {

bool has_old_data_key(lmdb_store::Keyspace& keyspace, Generation generation) {
  const std::string_view key = old_data_key(generation);
  KeyState mark;
  return keyspace.slots().at(kSystemDatabase, slot_of(key)).keys != 0 &&
         keyspace.reader().state_of(kSystemDatabase, key, mark);
}

}  // namespace

Generation data_generation(lmdb_store::Keyspace& keyspace) try {
  Generation oldest = Generation::kNewest;
  for (const Dot& dot : keyspace.meta().applied()) {
    if (dot.log.agreed()) oldest = std::min(oldest, generation_of(dot.log.value));
  }
  for (const Generation generation : {Generation::kUntagged, Generation::kEviction}) {
    if (generation < oldest && has_old_data_key(keyspace, generation)) return generation;
  }
  return oldest;
} catch (const lmdb_store::DamagedData&) {
  return Generation::kUntagged;
}

}  // namespace capstan
