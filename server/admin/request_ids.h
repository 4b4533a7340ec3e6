// Measures and deletes the stored replies of STRONG ID and ONCE (table/once.h).
#pragma once

#include "lmdb-store/keyspace/keyspace.h"
#include "server/table/command.h"

namespace capstan {

// Of their names and replies. With many IDs, it is estimated from a sample.
uint64_t request_id_bytes(lmdb_store::Keyspace& keyspace);

// CAPSTAN FORGETIDS <seconds>
Outcome capstan_forgetids(Call& call);

}  // namespace capstan
