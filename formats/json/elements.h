// The ids and values of the elements that store a document (lmdb-store/FORMAT.md, "JSON documents").
//
// A top-level member is stored as text. A change inside that text may be stored beside it, as an *edit*. Each value has
// an *address*, which begins with its parent's address. The id of an edit is an address and a tag, so all edits within
// a value are one range of ids.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "quorum/model/json_elements.h"

namespace capstan::json {

inline constexpr std::string_view kObjectRoot = "{}";

std::string order_id(std::string_view name);
// A member without a position comes last.
inline constexpr uint64_t kNoPosition = UINT64_MAX;
// Encoded positions sort bytewise.
std::string encode_position(uint64_t position);
uint64_t decode_position(std::string_view bytes);

// The byte after an address. The tags of the value itself sort before those of its children.
enum Tag : char {
  kNextPositionTag = '#',  // of an object's next added member
  kGarbageTag = '%',       // how many bytes of a top-level member's text its edits hide
  kCompactedTag = '&',     // of a top-level member: kJsonCompactedMark
  kIncrementTag = '+',     // the sum of the weak increments
  kDeletionTag = '-',      // an Override without text
  kValueTag = '=',         // an Override
  kAddedItemTag = 'a',     // then a slot; the value is the item's text
  kItemTag = 'i',          // then a slot and the fingerprint of the item's text: the address of an item
  kMemberTag = 'm',        // then a name: the address of a member
  kRemovedItemTag = 'r',   // then the fingerprint of the array's text, and a slot or a cut
  kEndTag = 'z',           // above all ids within the address
};

inline std::string tagged(std::string address, Tag tag) { return std::move(address += static_cast<char>(tag)); }
// Appends the part of a child's address that precedes an item's fingerprint.
void append_step(std::string& address, Tag tag, std::string_view name_or_slot);
// The address of a top-level member or of the root element.
std::string address_of_element(std::string_view id);
// The id of the top-level member or root element that an edit lies in.
std::string_view element_of_edit(std::string_view id);
// Whether the edit adds or removes an item of an array.
bool is_layout_edit(std::string_view id);

// A *slot* names an item for good. An item of the array's text has its index there. An added item has the index of the
// item of the text that follows it, or kLastGap, and then a list position (quorum/model/position.h).
inline constexpr uint32_t kLastGap = UINT32_MAX;
inline constexpr size_t kSlotIndexBytes = 4;
std::string slot_at(uint32_t index);
uint32_t index_in_slot(std::string_view slot);

// The items of an array's text that have an index in [first, end).
struct TextRange {
  uint32_t first = 0;
  uint32_t end = 0;

  uint32_t size() const { return end - first; }
  bool contains(uint32_t index) const { return index >= first && index < end; }
  uint32_t clamp(uint32_t index) const { return std::clamp(index, first, end); }
};

// A *cut* removes all items of the text outside a range, in one edit. Cuts sort after the slots of removed items.
inline constexpr std::string_view kCutPrefix = "\xff\xff\xff\xff";
// A trim that removes fewer items stores a removal for each, so readers look for no cut in a shorter text.
inline constexpr size_t kLeastCutItems = 64;
std::string encode_cut(TextRange kept);
// Returns the part of `range` that the cut at the end of `id` keeps.
TextRange apply_cut(TextRange range, std::string_view id);

// Replaces or deletes a value of the text.
struct Override {
  std::string_view text;
  uint32_t replaced = 0;  // the fingerprint of the value that the writer saw in the text
  uint64_t position = 0;  // among the added members; 0 keeps the place in the text

  std::string encode() const;
  static Override decode(std::string_view bytes);
};

}  // namespace capstan::json
