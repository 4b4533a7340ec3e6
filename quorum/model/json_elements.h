// The elements of a JSON document (docs/internals/model.md, "JSON documents"). A top-level member has its name as its
// id, and its compact text as its value. The other ids begin with a byte that UTF-8 never has.
#pragma once

#include <string_view>

#include "quorum/model/element_kind.h"

namespace capstan {

inline constexpr char kJsonInternalByte = '\xff';

// "{}" for an object, and otherwise the text of the root.
inline constexpr std::string_view kJsonRootId = "\xffr";
// The position of the member whose name follows, and the next free position. These values begin with
// kJsonInternalByte too, and their siblings resolve to the greatest.
inline constexpr std::string_view kJsonOrderPrefix = "\xffo";
inline constexpr std::string_view kJsonNextId = "\xffn";

// An edit changes a part of a member's text (formats/json/elements.h). A document's edits come before its other
// elements, in the order of their ids.
inline constexpr std::string_view kJsonEditPrefix = "\377e";
// The value of two edits: the mark of a member with compacted text, and the cut of an array. No other element of a
// document has this value, so backups recognise them by it.
inline constexpr std::string_view kJsonCompactedMark = "~";

constexpr bool is_json_edit(std::string_view id) { return id.starts_with(kJsonEditPrefix); }
constexpr bool is_json_edit(ElementKind kind, std::string_view id) {
  return kind == ElementKind::kJson && is_json_edit(id);
}
// Whether the element is a member or the root.
constexpr bool has_json_text(std::string_view id) { return !id.starts_with(kJsonInternalByte) || id == kJsonRootId; }

}  // namespace capstan
