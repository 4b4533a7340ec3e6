// The DatabaseMap in a shard's feed (docs/internals/tools.md, "Backup format"). Changes have stored database numbers,
// and a swap is a change of the map's row. While the map is not the identity, each transaction on users' keys also has
// a mark with the map, so that a reader can translate it without any history. The mark deletes a script that cannot
// exist.
#pragma once

#include "base/database_map.h"
#include "formats/feed/changes.h"

namespace capstan::backup {

inline constexpr std::string_view kDatabaseMarkPrefix = "dbs ";

inline void add_database_mark(DatabaseMap map, std::string& changes) {
  Change{Change::Type::kReplace, kScriptDatabase, std::string(kDatabaseMarkPrefix) + map.text()}.encode(changes);
}

inline bool is_database_mark(const Change& change) {
  return change.database == kScriptDatabase && change.key.starts_with(kDatabaseMarkPrefix);
}

inline bool is_swap(const Change& change) { return is_database_map(change.database, change.key); }

// The map of a mark, or the map that a swap leaves. Returns nullopt for other changes.
inline std::optional<DatabaseMap> database_map_in(const Change& change) {
  if (is_database_mark(change)) return DatabaseMap::parse(change.key.substr(kDatabaseMarkPrefix.size()));
  if (!is_swap(change)) return std::nullopt;
  Decoder body(change.body);
  ElementImage text;
  return text.decode(body) && !text.siblings.empty() ? DatabaseMap::parse(text.siblings[0].bytes) : DatabaseMap();
}

}  // namespace capstan::backup
