// Collects changes, and reduces them to their net effect on each key. The target therefore never sees the intermediate
// states of records that the feed repeats after a failover. Database numbers are the stored ones.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <array>
#include <deque>
#include <map>
#include <span>

#include "base/database_map.h"
#include "formats/feed/changes.h"

namespace capstan::tools {

// The net effect of several changes of one key. It views them.
struct KeyDelta {
  // Precondition: there is a change, and only the first may replace the key.
  explicit KeyDelta(std::span<const backup::Change> changes);

  std::span<const backup::Change> history;  // with the notes
  std::string_view key;
  bool replaces = false;
  bool has_type_conflict = false;
  int64_t expire_at_ms = kNeverExpires;
  std::optional<ElementKind> kind;             // nullopt: the key is deleted, or only its TTL changes
  std::vector<backup::ElementImage> elements;  // of that kind, ordered by id
  std::vector<std::string_view> splices;       // bodies of kSplice, which apply after the elements
};

class ChangeBatch {
 public:
  struct Key {
    std::vector<backup::Change> kept;                // pieces of the snapshot whose values the target has already
    absl::InlinedVector<backup::Change, 1> changes;  // they apply after those
  };
  struct Keys {
    std::vector<SlotRange> flushed;  // before the keys are written
    absl::flat_hash_map<std::string_view, Key, std::hash<std::string_view>, std::equal_to<>> keys;
  };
  struct Functions {
    bool flushed = false;
    std::map<std::string_view, std::optional<std::string_view>> sources;  // by library; nullopt: deleted
  };

  // Keeps the bytes for as long as the batch lives. Added changes must view such bytes.
  std::string_view own(std::string bytes);
  // Takes a change of a user's database or of kFunctionDatabase. `slots` are those of its shard.
  void add(const backup::Change& change, SlotRange slots);
  void add_kept(const backup::Change& change);

  bool empty() const { return changes_ == 0; }
  uint64_t changes() const { return changes_; }
  size_t bytes() const { return bytes_; }
  const Keys& database(Database number) const { return databases_[number]; }
  const Functions& functions() const { return functions_; }
  const std::optional<DatabaseMap>& new_map() const { return new_map_; }

 private:
  void add_code(const backup::Change& change);

  std::deque<std::string> owned_;
  size_t bytes_ = 0;
  uint64_t changes_ = 0;
  std::array<Keys, kUserDatabases> databases_;
  Functions functions_;
  std::optional<DatabaseMap> new_map_;
};

// Passes each of the encoded items, such as changes or elements, to `visit`. Throws if they are malformed.
template <typename Item, typename Visit>
void for_each_encoded(std::string_view bytes, const Visit& visit) {
  Decoder in(bytes);
  for (Item item; item.decode(in);) visit(item);
  if (!in.ok()) throw std::runtime_error("cannot read a change: use the capstan-admin of the server's version");
}

}  // namespace capstan::tools
