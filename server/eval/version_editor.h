// Reads and writes of individual versions, where the other operations offer only resolved values: SIBLINGS and RESOLVE,
// the writes that merge with concurrent ones (SETBIT, PFADD), and the fixes of STRONG reads. Writes borrow their bytes.
#pragma once

#include <optional>
#include <string_view>
#include <vector>

#include "server/eval/string_operations.h"

namespace capstan {

class VersionEditor {
 public:
  VersionEditor(EvaluationState& state, StringOperations& strings) : state_(state), strings_(strings) {}

  // Copies the key's versions without choosing among them. Of a plain collection it copies only the element `id`, and
  // answers kWrongType unless the collection has values by name (a hash or a sorted set). A JSON member
  // comes with its edits.
  Lookup read(const KeyRef& key, std::optional<std::string_view> id, KeyState& out, ElementKind& visible);
  // Whether the record under construction comes after everything that the clock covers.
  bool has_seen(const Clock& clock) const;

  // Writes a version in place of exactly these ones, and keeps the TTL.
  void replace(const KeyRef& key, ElementKind kind, const Element& element, std::vector<Dot> versions);
  // Removes an element of a type that has lost a conflict, or an edit of a JSON member.
  void remove(const KeyRef& key, ElementKind kind, std::string_view id);

  // SETBIT. `byte` is the new content of the byte that holds the bit, which the command has read.
  // Preconditions as StringOperations::splice.
  void set_bit(const KeyRef& key, uint64_t offset, bool on, char byte);
  // Whether PFADD may splice registers of the dense HyperLogLog at `key`.
  bool may_splice_registers(const KeyRef& key);
  // Stores a HyperLogLog that includes the one just read from `key`, and keeps the TTL.
  void store_hyperloglog(const KeyRef& key, std::string_view value);

  // Moves the resolver's fixes into the record, unless it has refused the command, and resets it.
  void finish_command();

 private:
  void patch_bit(const KeyRef& key, uint64_t offset, bool on, std::string_view byte);
  bool amend_bit(const KeyRef& key, uint64_t offset, bool on, ElementEffect& effect);
  void apply_fix(const KeyRef& key, const ElementEffect& fix);

  EvaluationState& state_;
  StringOperations& strings_;
};

}  // namespace capstan
