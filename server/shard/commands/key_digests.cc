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
  lmdb_store::Keyspace& keyspace = *shard_.keyspace;
  const uint64_t store_reads = keyspace.rows().store_reads();
  const lmdb_store::FoundRow found = keyspace.rows().find(key.database, key.name, key.hash);
  if (found.presence == lmdb_store::Presence::kUnknown) {
    missing_rows_.add(key);
    return std::nullopt;
  }
  if (!found.row) return 0;
  const bool was_read = keyspace.rows().store_reads() != store_reads;
  const lmdb_store::KeyInfo info = keyspace.reader().info(*found.row, now_ms);
  const uint64_t digest = info.exists && !info.expired ? keyspace.reader().digest(*found.row, key.hash) : 0;
  // The rows of all watched keys may not fit in memory together.
  const bool cache_is_full = keyspace.memory().used_bytes() > keyspace.memory().current_limit();
  if (was_read && cache_is_full) RowReader(keyspace).unload(found.row);
  return digest;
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
