// Empties databases, for FLUSHDB, FLUSHALL and rebuilds.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "lmdb-store/keyspace/collection_cache.h"
#include "lmdb-store/keyspace/damage_tracker.h"
#include "lmdb-store/keyspace/expiry_index.h"
#include "lmdb-store/keyspace/key_reader.h"
#include "lmdb-store/keyspace/key_scanner.h"
#include "lmdb-store/keyspace/key_writer.h"
#include "lmdb-store/keyspace/metadata.h"
#include "lmdb-store/keyspace/row_cache.h"
#include "lmdb-store/keyspace/string_chunks.h"

namespace capstan::lmdb_store {

class DatabaseClearer {
 public:
  DatabaseClearer(const Metadata& meta, RowCache& rows, CollectionCache& collections, StringChunks& chunks,
                  KeyReader& reader, ExpiryIndex& expiry, KeyScanner& scanner, KeyWriter& writer, DamageTracker& damage,
                  SlotStatistics& slots, LostKeys& lost)
      : meta_(meta),
        rows_(rows),
        collections_(collections),
        chunks_(chunks),
        reader_(reader),
        expiry_(expiry),
        scanner_(scanner),
        writer_(writer),
        damage_(damage),
        slots_(slots),
        lost_(lost) {}

  // Removes all keys of the databases, including lost ones.
  void drop(std::span<const Database> databases);
  // Removes the versions that `context` covers, key by key. Concurrent writes survive, and unreadable keys become lost.
  void remove_covered(Database database, const Clock& context);

 private:
  bool drop_key_by_key(std::span<const Database> databases);
  void drop_at_once(std::span<const Database> databases);
  uint64_t scan_past_damage(Database database, uint64_t position, std::vector<ScannedKey>& out);
  void remove_covered(Database database, std::string_view key, const Clock& context);

  const Metadata& meta_;
  RowCache& rows_;
  CollectionCache& collections_;
  StringChunks& chunks_;
  KeyReader& reader_;
  ExpiryIndex& expiry_;
  KeyScanner& scanner_;
  KeyWriter& writer_;
  DamageTracker& damage_;
  SlotStatistics& slots_;
  LostKeys& lost_;
};

}  // namespace capstan::lmdb_store
