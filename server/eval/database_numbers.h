// A shard's DatabaseMap, through the layers that an Evaluation shows: applied, pending and the write set. While no
// databases are swapped, each query costs a few loads.
#pragma once

#include "base/database_map.h"
#include "server/eval/dependencies.h"

namespace capstan {

bool changes_database_map(const Record& record);

// Caches the map of the applied state.
class AppliedDatabaseMap {
 public:
  explicit AppliedDatabaseMap(lmdb_store::Keyspace& keyspace) : keyspace_(keyspace) {}

  bool is_stored() const { return row_digest() != 0; }
  bool may_be_lost() const { return !keyspace_.lost().empty(); }
  // Throws lmdb_store::DamagedData.
  [[gnu::always_inline]] DatabaseMap get() {
    if (row_digest() != digest_ || may_be_lost()) load();
    return map_;
  }

 private:
  uint64_t row_digest() const { return keyspace_.slots().at(kFunctionDatabase, kDatabaseMapSlot).digest; }
  void load();

  lmdb_store::Keyspace& keyspace_;
  uint64_t digest_ = 0;
  DatabaseMap map_;
};

class DatabaseNumbers {
 public:
  DatabaseNumbers(lmdb_store::Keyspace& keyspace, WriteSet& writes, Dependencies& dependencies)
      : writes_(writes), dependencies_(dependencies), applied_(keyspace) {}

  // False: the applied map is the identity, and no swap is pending.
  [[gnu::always_inline]] bool in_use() const {
    return applied_.is_stored() || applied_.may_be_lost() || dependencies_.pending_swap() != nullptr;
  }

  // The map that a new record would see. Both return nullopt if its row is damaged.
  [[gnu::always_inline]] std::optional<DatabaseMap> find(bool strong) {
    return in_use() ? read(strong) : DatabaseMap();
  }
  // The map within the record that has begun.
  std::optional<DatabaseMap> find_current() { return writes_.databases ? writes_.databases : find(writes_.strong); }
  // The same with the identity instead of nullopt. No client's command runs while the row is damaged.
  DatabaseMap at(bool strong) { return find(strong).value_or(DatabaseMap()); }
  DatabaseMap current() { return find_current().value_or(DatabaseMap()); }

  // Precondition: the record belongs to a transaction that has locked all databases, in every shard.
  void swap(Database first, Database second);

 private:
  std::optional<DatabaseMap> read(bool strong);

  WriteSet& writes_;
  Dependencies& dependencies_;
  AppliedDatabaseMap applied_;
};

}  // namespace capstan
