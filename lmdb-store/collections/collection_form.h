// The payload of a collection's key row (FORMAT.md, "Collections"): the head that inline and large ones have, and the
// elements of an inline one. Its counterpart for strings is string_form.h.
#pragma once

#include <absl/container/inlined_vector.h>

#include <cstdint>
#include <string>
#include <string_view>

#include "lmdb-store/collections/element_codec.h"
#include "lmdb-store/rows/log_dictionary.h"
#include "quorum/model/clock.h"
#include "quorum/model/key_state.h"

namespace capstan::lmdb_store {

// What a collection has met since it was made, for OBJECT ENCODING.
enum Met : uint8_t {
  kMetLong = 1,      // an id or a value of more than kMaxInlineBytes
  kMetMany = 2,      // more than kMaxInline elements
  kMetVeryMany = 4,  // more than kMaxPacked elements
  kMetText = 8,      // of a set: a member that is no integer
  // Sorted sets only; see may_have_contested_scores().
  kMetSiblings = 16,         // a member with several versions
  kMetSiblingsTracked = 32,  // kMetSiblings is reliable; older releases did not set it
  kMetEdits = 64,            // of a JSON document
};
inline constexpr uint64_t kMaxInline = 128;
inline constexpr size_t kMaxInlineBytes = 64;
inline constexpr uint64_t kMaxPacked = 512;

struct CollectionForm {
  struct Tree {
    uint8_t level = 0;
    uint64_t page = 0;
  };

  ElementKind kind = ElementKind::kMember;
  uint8_t met = 0;
  uint64_t count = 0;   // of elements
  uint64_t digest = 0;  // the key's
  Hlc latest;           // no version is younger; some that were may be gone
  // Of each log the last record that changed anything of the key, by removing, too; by the dictionary's index.
  absl::InlinedVector<LogNumber, 2> touched;
  bool has_ttl = false;
  ElementView ttl;
  // Of a hash. After a join, first_ms and last_ms may be only bounds, until the form is stored.
  FieldDeadlines deadlines;
  bool deadlines_exact = true;

  bool large = false;
  // large: where the pages lie
  uint64_t generation = 0;
  uint64_t next_page = 1;
  Tree by_id;
  Tree by_score;     // sorted sets
  Tree by_deadline;  // the fields that have one
  // inline: from which the elements are counted, and these, one behind the other
  ElementBase base;
  std::string_view elements;

  bool ordered_by_score() const { return kind == ElementKind::kScore; }
  // False guarantees that no member's score is contested (quorum/model/resolve.h).
  bool may_have_contested_scores() const {
    return ordered_by_score() &&
           ((met & kMetSiblings) != 0 || ((met & kMetSiblingsTracked) == 0 && touched.size() > 1));
  }
  void touch(LogNumber record);
  // Replaces writers that no start replays any more by the record of log R that retired them, which follows all theirs.
  void forget_retired(const Clock& applied, const LogDictionary& logs);
  // Every record that has left anything here.
  bool covered_by(const Clock& context, const LogDictionary& logs) const;
  // Whether it has the record already (LMDB's rows may be newer than the clock).
  bool contains(const Dot& dot, const LogDictionary& logs) const;
};

// Whether a payload is a collection's: its first byte says so.
bool is_collection(std::string_view payload);
// False: it is no collection, or malformed. Elements are not looked at. Views point into the payload.
bool parse_collection_form(std::string_view payload, CollectionForm& form);
// Appends the payload, with the short head for an inline collection that one log has written. form.elements may not
// view `out`.
void append_collection_form(const CollectionForm& form, std::string& out);

}  // namespace capstan::lmdb_store
