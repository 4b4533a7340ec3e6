// Writes key rows in the smallest form that can hold them (FORMAT.md, "Key rows"). Every change to a key row goes
// through here, so that the slot statistics and the expiry index follow it.
//
// `before` is always the standing of the target's current row.
#pragma once

#include <string>
#include <string_view>

#include "lmdb-store/keyspace/collection_cache.h"
#include "lmdb-store/keyspace/expiry_index.h"
#include "lmdb-store/keyspace/metadata.h"
#include "lmdb-store/keyspace/row_cache.h"
#include "lmdb-store/keyspace/row_standing.h"
#include "lmdb-store/keyspace/string_chunks.h"
#include "quorum/model/key_state.h"

namespace capstan::lmdb_store {

class StoredString;

class KeyWriter {
 public:
  KeyWriter(Metadata& meta, RowCache& rows, CollectionCache& collections, StringChunks& chunks, ExpiryIndex& expiry,
            SlotStatistics& slots, LogDictionary& logs)
      : meta_(meta),
        rows_(rows),
        collections_(collections),
        chunks_(chunks),
        expiry_(expiry),
        slots_(slots),
        logs_(logs) {}

  // --- whole keys; these drop the old value's chunks or pages
  // An empty state deletes the key. `as_of` covers the records that the state contains.
  void store_state(KeyTarget& target, const KeyState& state, const Clock& as_of);
  void store_state(KeyTarget& target, const KeyState& state) { store_state(target, state, meta_.applied()); }
  // Deletes a key, even if its row cannot be read.
  void erase(Database database, std::string_view key);
  // Adds elements to a key, without joining them.
  void add_elements(KeyTarget& target, CollectionForm& form, const KeyState& state);

  // --- one form; the caller drops the old value's chunks or pages
  // Moves a long value to chunks.
  void store_string(KeyTarget& target, const StringForm& form, const RowStanding& before);
  // The same after a splice. The form's value must be that of the target's row.
  void splice_string(KeyTarget& target, StringForm& form, uint64_t offset, std::string_view bytes,
                     const RowStanding& before);
  void store_outline(KeyTarget& target, const StoredString& string, const RowStanding& before);
  // Moves the elements to pages if the row cannot hold them.
  void store_collection(KeyTarget& target, CollectionForm& form, Elements& elements, const RowStanding& before);
  // Precondition: target.row is set.
  void store_absent(KeyTarget& target, const RowStanding& before);
  // Marks the target's row dirty without changing it.
  void rewrite(KeyTarget& target);
  // Makes an inline collection a large one, and returns its elements. The caller then calls store_collection().
  Elements& move_to_pages(const KeyTarget& target, CollectionForm& form, Elements& elements);

 private:
  bool try_collection(KeyTarget& target, const KeyState& state, const Clock& as_of, const RowStanding& before);
  bool try_long_string(KeyTarget& target, const KeyState& state, const RowStanding& before);
  void store_general(KeyTarget& target, const KeyState& state, const RowStanding& before);
  void store_payload(KeyTarget& target, const RowStanding& before, const RowStanding& after);
  Collection& create_pages(const KeyTarget& target, CollectionForm& form);
  void account(const KeyTarget& target, uint64_t sort, const RowStanding& before, const RowStanding& after);

  Metadata& meta_;
  RowCache& rows_;
  CollectionCache& collections_;
  StringChunks& chunks_;
  ExpiryIndex& expiry_;
  SlotStatistics& slots_;
  LogDictionary& logs_;
  std::string payload_;  // the bytes that are about to be copied into a row
};

}  // namespace capstan::lmdb_store
