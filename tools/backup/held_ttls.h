// Follows the changes of a restore, to count the keys of its final state whose TTL, or a field's, an unfinished import
// was holding (formats/rdb/postponed_ttl.h).
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <map>
#include <string_view>

#include "base/hash.h"
#include "formats/feed/changes.h"
#include "formats/rdb/import_state.h"

namespace capstan::backup {

class HeldTtls {
 public:
  // Takes the changes as a ChangeSink does.
  void add(SlotRange slots, std::string_view changes) {
    Decoder in(changes);
    for (Change change; change.decode(in);) {
      if (!change.affects(slots)) continue;
      if (change.type == Change::Type::kClear) {
        clear(databases_[change.database], slots);
      } else {
        add_key(databases_[change.database], change);
        add_fields(databases_[change.database], change);
      }
    }
  }

  uint64_t count() const {
    uint64_t total = 0;
    for (const auto& [database, held] : databases_) {
      total += held.keys.size();
      for (const auto& [key, hash] : held.hashes) total += !held.keys.contains(key);
    }
    return total;
  }

 private:
  // Keys and fields are known by the hashes of their names.
  struct Hash {
    Slot slot = 0;
    absl::flat_hash_set<uint64_t> fields;  // never empty
  };
  struct Held {
    absl::flat_hash_map<uint64_t, Slot> keys;
    absl::flat_hash_map<uint64_t, Hash> hashes;
  };

  static void clear(Held& held, SlotRange slots) {
    absl::erase_if(held.keys, [slots](const auto& key) { return slots.contains(key.second); });
    absl::erase_if(held.hashes, [slots](const auto& key) { return slots.contains(key.second.slot); });
  }

  static void add_key(Held& held, const Change& change) {
    if (rdb::is_held_time(change.expire_at_ms)) {
      held.keys.emplace(hash64(change.key), slot_of(change.key));
    } else if (!held.keys.empty()) {
      held.keys.erase(hash64(change.key));
    }
  }

  static void add_fields(Held& held, const Change& change) {
    if (change.type == Change::Type::kReplace && !held.hashes.empty()) held.hashes.erase(hash64(change.key));
    Decoder body(change.body);
    for (ElementImage field; change.has_elements() && field.decode(body) && field.kind == ElementKind::kField;) {
      const bool is_held = rdb::is_held_time(field.expire_at_ms);
      if (!is_held && held.hashes.empty()) continue;
      const uint64_t key = hash64(change.key);
      Hash& hash = held.hashes[key];
      hash.slot = slot_of(change.key);
      if (is_held) {
        hash.fields.insert(hash64(field.id));
      } else {
        hash.fields.erase(hash64(field.id));
      }
      if (hash.fields.empty()) held.hashes.erase(key);
    }
  }

  std::map<Database, Held> databases_;
};

}  // namespace capstan::backup
