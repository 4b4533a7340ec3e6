// One key, decoded: its elements with their versions, in insertion order (so that small hashes and sets list as Redis
// lists them; the order is local and no part of the state). For keys in LMDB's inline form, and for the tests'
// reference state. Pure; owned by whoever holds it.
#pragma once

#include <algorithm>
#include <optional>
#include <string>
#include <vector>

#include "base/ids.h"
#include "quorum/model/join.h"

namespace capstan {

struct ElementState {
  ElementKind kind = ElementKind::kString;
  std::string id;
  Versions versions;  // never empty while it is part of a KeyState
  bool operator==(const ElementState&) const = default;
};

struct TtlWrite {
  int64_t expire_at_ms = kNeverExpires;
  Hlc hlc;
};

// A summary of the deadlines of a hash's fields.
struct FieldDeadlines {
  uint64_t count = 0;  // fields that have one
  int64_t first_ms = kNeverExpires;
  int64_t last_ms = kNeverExpires;

  void add(int64_t at_ms) {
    if (at_ms == kNeverExpires) return;
    first_ms = count++ == 0 ? at_ms : std::min(first_ms, at_ms);
    last_ms = std::max(last_ms, at_ms);
  }
  // `fields` is the size of the hash.
  bool all_passed(uint64_t fields, int64_t now_ms) const { return count == fields && has_passed(last_ms, now_ms); }
};

class KeyState {
 public:
  const ElementState* find(ElementKind kind, std::string_view id = {}) const;
  const std::vector<ElementState>& elements() const { return elements_; }

  // Precondition: the key has no such element yet.
  void add(ElementState element) { elements_.push_back(std::move(element)); }

  // The key's part of a record: remove(key) if set, then each element's effect.
  void apply(const KeyEffect& effect, const RecordHead& head, Replay replay);
  // More of what the last record has done already to the string's version of that dot, which it put or spliced.
  void splice_more(const Dot& version, uint64_t offset, std::string_view bytes);
  // A clear of its database.
  void apply_clear(const Clock& context);

  bool empty() const { return elements_.empty(); }
  // "Besides, any key may have the element ttl, which alone does not make a key exist."
  bool exists() const;
  // Concurrent writes of different types: the kind of the version with the highest stamp (then dot) is visible. Ttl is
  // none. Precondition: exists().
  ElementKind visible_kind() const;
  // Whether the key has elements of several types.
  bool has_type_conflict() const;
  // The newest write of the TTL: a version of the ttl element, or a SET (Origin::kSet). Nullopt if there is none.
  std::optional<TtlWrite> ttl() const;
  // The time that ttl() shows, or kNeverExpires.
  int64_t expire_at_ms() const;
  // A TTL that had passed before some version of the key was stamped does not count: the key has a new life.
  bool expired(int64_t now_ms) const;
  // The number of elements of that kind.
  uint64_t count(ElementKind kind) const;
  // The default unless the key is a hash.
  FieldDeadlines field_deadlines() const;
  uint64_t digest(uint64_t key_hash) const;

  // Equal as sets of elements, whatever their order.
  friend bool operator==(const KeyState& a, const KeyState& b);

  void encode(Encoder& out) const;
  static bool decode(Decoder& in, KeyState& out);

 private:
  void apply_many(const KeyEffect& effect, const RecordHead& head, Replay replay);

  std::vector<ElementState> elements_;
};

}  // namespace capstan
