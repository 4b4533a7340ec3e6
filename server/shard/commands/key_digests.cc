#include "server/shard/commands/key_digests.h"

#include "base/clock.h"

namespace capstan {

std::optional<uint64_t> KeyDigests::visible(const KeyRef& key, Level level, int64_t now_ms) {
  const DatabaseMap map = numbers_.at(level == Level::kStrong);
  KeyRef translated = key;
  translated.database = map.stored(key.database);
  const std::optional<uint64_t> digest = stored(translated, level, now_ms);
  return digest ? std::optional(map.visible_digest(translated.database, *digest)) : std::nullopt;
}

std::optional<uint64_t> KeyDigests::stored(const KeyRef& key, Level level, int64_t now_ms) try {
  if (shard_.member && level == Level::kStrong && !shard_.member->pending().empty()) {
    if (const PendingKey* const proposed = shard_.member->pending().find(key.database, key.name))
      return proposed->digest(key.hash, now_ms);
  }
  const lmdb_store::FoundRow found = shard_.keyspace->rows().find(key.database, key.name, key.hash);
  if (found.presence == lmdb_store::Presence::kUnknown) {
    missing_rows_.add(key);
    return std::nullopt;
  }
  if (!found.row) return 0;
  const lmdb_store::KeyInfo info = shard_.keyspace->reader().info(*found.row, now_ms);
  return info.exists && !info.expired ? shard_.keyspace->reader().digest(*found.row, key.hash) : 0;
} catch (const lmdb_store::DamagedData&) {
  return static_cast<uint64_t>(boot_ns());  // a damaged key never counts as unchanged
}

std::optional<uint64_t> KeyDigests::applied(const KeyRef& key) try {
  if (lock_gate_.blocks(key, false)) return std::nullopt;
  const lmdb_store::FoundRow found = shard_.keyspace->rows().find(key.database, key.name, key.hash);
  if (found.presence == lmdb_store::Presence::kUnknown) return std::nullopt;
  return (found.row ? shard_.keyspace->reader().digest(*found.row, key.hash) : 0) ^ numbers_.at(false).fingerprint();
} catch (const lmdb_store::DamagedData&) {
  return std::nullopt;
}

}  // namespace capstan
