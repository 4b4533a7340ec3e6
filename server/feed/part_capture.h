// Derives the feed's marks for transactions across shards from their stored rows (server/eval/transaction_rows.h).
#pragma once

#include <string>

#include "lmdb-store/keyspace/keyspace.h"

namespace capstan::backup {

// Appends a mark if the record prepares, decides, commits or aborts a transaction.
void add_part_mark(const Record& record, std::string& changes);
// Appends a prepare mark for each transaction that is prepared in the applied state. May throw lmdb_store::DamagedData.
void add_open_prepares(lmdb_store::Keyspace& keyspace, std::string& changes);

}  // namespace capstan::backup
