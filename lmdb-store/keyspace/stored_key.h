// Checks of a stored key that go beyond its checksums. Scrub and salvage share them.
#pragma once

#include <optional>
#include <string>

#include "lmdb-store/keyspace/flush.h"

namespace capstan::lmdb_store {

struct StoredKey {
  StoredRow row;
  RowStanding standing;

  // Of an entry of Table::kKeys. Returns nullopt if it is malformed, or does not lie where its name belongs.
  static std::optional<StoredKey> parse(std::string_view key, std::string_view value, const LogDictionary& logs);
  // Whether all its chunks or pages can be read.
  bool is_complete(ReadView& view) const;
};

// The name in the key of a damaged entry, if the name and its sort key still confirm each other. It has no payload.
std::optional<StoredRow> identify_damaged_row(std::string_view key);

// In quotes, escaped and shortened, for logs and terminals.
std::string quote_bytes(std::string_view bytes);
// For example: key "name" of database 0
std::string describe_key(const StoredRow& row);

}  // namespace capstan::lmdb_store
