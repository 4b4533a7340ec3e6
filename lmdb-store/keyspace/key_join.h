// Joins a record's effect into one key. Compact strings, collections and long strings are changed in place. Any other
// key is decoded, joined by KeyState::apply(), and written again. All four ways give the same state.
#pragma once

#include <cstdint>
#include <string>

#include "lmdb-store/keyspace/collection_cache.h"
#include "lmdb-store/keyspace/key_reader.h"
#include "lmdb-store/keyspace/key_writer.h"
#include "lmdb-store/keyspace/metadata.h"
#include "lmdb-store/keyspace/row_cache.h"
#include "lmdb-store/keyspace/string_chunks.h"
#include "quorum/model/record.h"

namespace capstan::lmdb_store {

class KeyJoin {
 public:
  KeyJoin(const Metadata& meta, RowCache& rows, CollectionCache& collections, StringChunks& chunks, KeyReader& reader,
          KeyWriter& writer, LogDictionary& logs)
      : meta_(meta),
        rows_(rows),
        collections_(collections),
        chunks_(chunks),
        reader_(reader),
        writer_(writer),
        logs_(logs) {}

  // Reads missing rows on this thread. Throws DamagedData, and may then leave the key half changed.
  void apply(const KeyEffect& effect, const RecordHead& head, Replay replay);

 private:
  // These return false, with the key unchanged, if their form cannot take the effect.
  bool join_string(KeyTarget& target, const KeyEffect& effect, const RecordHead& head, Replay replay);
  bool join_collection(KeyTarget& target, const KeyEffect& effect, const RecordHead& head, Replay replay);
  bool join_long_string(KeyTarget& target, const KeyEffect& effect, const RecordHead& head, Replay replay);
  void join_general(KeyTarget& target, const KeyEffect& effect, const RecordHead& head, Replay replay);

  void join_other_forms(KeyTarget& target, const KeyEffect& effect, const RecordHead& head, Replay replay);
  void remove_other_type(KeyTarget& target, const RecordHead& head, Replay replay);
  bool amend_string(StringForm& form, const ElementEffect& effect, const RecordHead& head, Replay replay, uint16_t log);
  bool covered_by(const StringForm& form, const Clock& context) const;
  bool contains(const StringForm& form, const Dot& dot) const;
  bool contains(const KeyState& state, const Dot& dot) const;

  const Metadata& meta_;
  RowCache& rows_;
  CollectionCache& collections_;
  StringChunks& chunks_;
  KeyReader& reader_;
  KeyWriter& writer_;
  LogDictionary& logs_;
  std::string amended_value_;
};

}  // namespace capstan::lmdb_store
