// Replaces a keyspace's content with another replica's (model, "Rebuild").
//
// Between two installs, the caller applies the records that the source has applied meanwhile. So the installed keys are
// always as of the applied clock. What those records leave in other keys is replaced later.
#pragma once

#include <cstdint>
#include <string_view>

#include "lmdb-store/keyspace/database_clearer.h"
#include "lmdb-store/keyspace/flusher.h"
#include "lmdb-store/keyspace/key_reader.h"
#include "lmdb-store/keyspace/key_writer.h"
#include "lmdb-store/keyspace/metadata.h"
#include "lmdb-store/keyspace/record_applier.h"
#include "lmdb-store/keyspace/row_cache.h"

namespace capstan::lmdb_store {

class Rebuilder {
 public:
  Rebuilder(Metadata& meta, RowCache& rows, KeyReader& reader, Flusher& flusher, KeyWriter& writer,
            DatabaseClearer& clearer, RecordApplier& applier, LogDictionary& logs)
      : meta_(meta),
        rows_(rows),
        reader_(reader),
        flusher_(flusher),
        writer_(writer),
        clearer_(clearer),
        applier_(applier),
        logs_(logs) {}

  // Drops all keys and continues from the source's clock. Flushes store the old clock until end(). With `keep_keys` the
  // keys stay, and the caller replaces the buckets that differ from the source's.
  void begin(const Clock& applied, bool keep_keys = false);
  // Replaces a key with the source's state.
  void install(Database database, std::string_view key, const KeyState& state);
  // Adds further elements to a key that was installed in part.
  void install_more(Database database, std::string_view key, const KeyState& state);
  // All keys are installed, and none has a timestamp above `newest_stamp`.
  void end(Hlc newest_stamp);
  // Drops all keys and clocks, like a rebuild from an empty source. A crash leaves an unfinished rebuild.
  // CacheBudget::evict() and ExpiryIndex::free_discarded() then free the memory in slices.
  void erase_all();
  // The number of rebuilds begun since the start.
  uint64_t rebuilds() const { return rebuilds_; }

 private:
  Metadata& meta_;
  RowCache& rows_;
  KeyReader& reader_;
  Flusher& flusher_;
  KeyWriter& writer_;
  DatabaseClearer& clearer_;
  RecordApplier& applier_;
  LogDictionary& logs_;
  uint64_t rebuilds_ = 0;
};

}  // namespace capstan::lmdb_store
