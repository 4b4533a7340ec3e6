// The notes that repeat the change of a JSON document without edits (format/changes.h).
#pragma once

#include "formats/feed/changes.h"
#include "lmdb-store/keyspace/keyspace.h"

namespace capstan::backup {

// A note may cost as much as a whole member, so it is written only for a subscriber that reads it.
struct WantedNotes {
  bool members = false;
  bool patches = false;
};

// Appends the notes for the key's changes. They must be the last ones applied, and complete. May throw DamagedData.
void add_document_notes(lmdb_store::Keyspace& keyspace, std::string_view changes, WantedNotes wanted, std::string& out);

}  // namespace capstan::backup
