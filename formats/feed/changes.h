// The encoding of changes (docs/internals/tools.md, "Backup format"), shared by the server and capstan-admin.
//
// A change gives the values that a write left behind, without dots. So it can be applied to any shard of any cluster,
// and a sequence of changes can be applied again from an earlier point.
#pragma once

#include <absl/container/inlined_vector.h>

#include <string>
#include <string_view>

#include "base/slot.h"
#include "cluster/map/slot_table.h"
#include "quorum/model/record.h"

namespace capstan::backup {

// Every shard has its own copy of these databases, whatever the slots of their keys.
constexpr bool holds_code(Database database) { return database == kScriptDatabase || database == kFunctionDatabase; }
constexpr bool is_backed_up(Database database) {
  return database < kUserDatabases || database == kBulkDatabase || holds_code(database);
}

// Views its input.
struct Change {
  enum class Type : uint8_t {
    kClear = 0,       // empties the database
    kReplace = 1,     // the key consists of the elements in `body`; without any it is deleted
    kUpdate = 2,      // replaces only the elements in `body`
    kSplice = 3,      // `body` is an offset, and the bytes to write there
    kAddSibling = 4,  // adds a value beside an element's others; sent to a target, but never part of a feed
    // These notes follow a change of a JSON document that has edits, and repeat it for readers that know no edits.
    kJsonMembers = 5,  // `body` has the changed top-level members as elements, with their edits applied
    kJsonPatches = 6,  // `body` has patches (formats/json/patch.h)
  };

  Type type = Type::kClear;
  Database database = 0;
  std::string_view key;
  int64_t expire_at_ms = kNeverExpires;
  std::string_view body;

  bool is_note() const { return type > Type::kAddSibling; }
  bool has_elements() const { return type != Type::kClear && type != Type::kSplice && !is_note(); }
  bool affects(SlotRange slots) const {
    return type == Type::kClear || holds_code(database) || slots == SlotRange() || slots.contains(slot_of(key));
  }
  void encode(std::string& bytes) const;
  // Returns false at the end of the input, and if it is malformed.
  bool decode(Decoder& in);
};

struct ElementImage {
  struct Value {
    Hlc timestamp;
    std::string_view bytes;
    bool always_loses = false;  // a counter or bitmap that was created concurrently with an assignment
  };

  ElementKind kind = ElementKind::kString;
  std::string_view id;
  absl::InlinedVector<Value, 1> siblings;  // newest first; none if the element was removed
  int64_t expire_at_ms = kNeverExpires;    // only of a hash field

  void encode(std::string& bytes) const;
  bool decode(Decoder& in);
};

// Appends the same bytes as Change::encode for a kReplace by one string value, in a fraction of the time.
void encode_string_change(const Change& change, Hlc timestamp, std::string_view value, std::string& bytes);

// Whether the bytes are a sequence of changes with valid bodies.
bool are_valid_changes(std::string_view changes);
bool has_json_edits(std::string_view changes);

// Throws std::runtime_error if a record's changes edit a JSON document without such notes. The feed lacks them for the
// time in which no subscriber needed them.
void require_notes(std::string_view changes, Change::Type type);

// The changes of one record.
struct Transaction {
  Dot dot;
  int64_t time_ms = 0;
  std::string_view changes;

  void encode(std::string& bytes) const;
  bool decode(Decoder& in);
};

}  // namespace capstan::backup
