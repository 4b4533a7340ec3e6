// Turns changes into the effects of one record on a restore's target or a standby.
//
// These functions read the applied keyspace and not the Evaluation, which would hide expired keys. That is exact
// because the loader is the only writer, and waits for each batch to commit.
#pragma once

#include "formats/feed/changes.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "quorum/model/effects.h"

namespace capstan::backup {

// A record has one value per element, so it takes only the first sibling.
// Preconditions: are_valid_changes(changes), and they outlive the record.
void import_changes(std::string_view changes, lmdb_store::Keyspace& keyspace, Effects& effects);

// Removes some keys of the slots, from a scan position on. Returns the next position, or 0 at the end.
uint64_t erase_some_keys(Database database, SlotRange slots, uint64_t position, lmdb_store::Keyspace& keyspace,
                         Effects& effects);

// What to fetch before these two.
lmdb_store::WantedRows plan_import(std::string_view changes, const lmdb_store::Keyspace& keyspace);
lmdb_store::WantedRows plan_erasure(Database database, SlotRange slots, uint64_t position,
                                    lmdb_store::Keyspace& keyspace);

}  // namespace capstan::backup
