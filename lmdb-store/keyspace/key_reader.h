// Interprets key rows, whatever their form: type and TTL, digest, size and decoded state.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "lmdb-store/keyspace/collection_cache.h"
#include "lmdb-store/keyspace/row_cache.h"
#include "lmdb-store/keyspace/row_standing.h"
#include "lmdb-store/keyspace/string_chunks.h"
#include "quorum/model/key_state.h"

namespace capstan::lmdb_store {

// The part of a key row that every command needs.
struct KeyInfo {
  bool exists = false;  // also true for an expired key
  ElementKind kind = ElementKind::kString;
  int64_t expire_at_ms = kNeverExpires;
  bool expired = false;                       // by its TTL, or because all fields of a hash have
  bool fields_expired = false;                // only for the second reason
  int64_t first_deadline_ms = kNeverExpires;  // of a hash's fields
};

struct KeySize {
  uint64_t bytes = 0;
  bool complete = true;  // if not, `bytes` is a lower bound
};

class KeyReader {
 public:
  KeyReader(RowCache& rows, CollectionCache& collections, StringChunks& chunks, const LogDictionary& logs)
      : rows_(rows), collections_(collections), chunks_(chunks), logs_(logs) {}

  // --- by row
  KeyInfo info(const TableRow& row, int64_t now_ms) const { return info(row.payload(), now_ms); }
  KeyInfo info(std::string_view payload, int64_t now_ms) const;
  KeyInfo info(CollectionForm& form, int64_t now_ms) const;
  static KeyInfo info(const KeyState& state, int64_t now_ms);
  static KeyInfo info(const StringForm& form, int64_t now_ms) {
    // A TTL that had passed before the value was written does not apply to that value.
    const int64_t at_ms = form.expire_at_ms;
    const bool expired = at_ms != kNeverExpires && at_ms < now_ms && form.hlc.ms() <= at_ms;
    return {.exists = true, .expire_at_ms = at_ms, .expired = expired};
  }
  uint64_t digest(const TableRow& row, uint64_t hash) const { return standing_of(row.payload(), hash, logs_).digest; }
  // Returns false if chunks of a long string have to be fetched first, and adds them to `missing`.
  bool decode(const TableRow& row, KeyState& out, std::vector<WantedRow>& missing);
  // Reads missing chunks on this thread.
  void decode_now(const TableRow& row, KeyState& out);
  // The memory that the key takes when all of it is loaded. A large collection from LMDB has to be read once for that;
  // a call reads up to `budget` bytes of it, and subtracts them.
  KeySize size_of(const TableRow& row, uint64_t& budget);

  // --- by name, reading on this thread
  // Returns false if the key has no row.
  bool state_of(Database database, std::string_view key, KeyState& state);
  // Like state_of(), but adds only about `bytes` of a large collection: its first elements, or those after `behind`, in
  // the order of place_by_id(). Returns true if more follow. Any other key comes whole, and `behind` is reset.
  bool part_of(Database database, std::string_view key, std::optional<std::string_view>& behind, uint64_t bytes,
               KeyState& state);
  // The key's share of its slot's digest; 0 if it is damaged or lost.
  uint64_t key_digest(Database database, std::string_view key);
  // Like key_digest(), but includes an unverified copy (damage_tracker.h), and throws DamagedData.
  uint64_t row_digest(Database database, std::string_view key);

 private:
  bool has_version_after(CollectionForm& form, int64_t time_ms) const;

  RowCache& rows_;
  CollectionCache& collections_;
  StringChunks& chunks_;
  const LogDictionary& logs_;
};

}  // namespace capstan::lmdb_store
