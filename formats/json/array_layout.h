// Converts between the indexes and the slots (elements.h) of an array that has edits. It only counts ranges of edits,
// so its cost is logarithmic in their number.
#pragma once

#include <string>

#include "base/ids.h"
#include "formats/json/element_buffer.h"
#include "formats/json/elements.h"
#include "formats/json/text_reader.h"

namespace capstan::json {

// It is valid until items are added or removed.
class ArrayLayout {
 public:
  struct Item {
    uint32_t index_in_text = 0;
    const Stored* added = nullptr;
  };
  // The place before an item. It counts the items of each kind that precede it.
  struct Boundary {
    uint32_t index_in_text = 0;  // of the next item of the text, which may be removed
    size_t text_items = 0;       // without the removed ones
    size_t added_items = 0;
    bool is_before_text_item = false;
  };

  // `in_text` has the items of the text that no cut has removed.
  ArrayLayout(ElementBuffer& elements, const std::string& address, uint32_t fingerprint, TextRange in_text);

  // A slot completes these ids.
  static std::string added_prefix(const std::string& address);
  static std::string removed_prefix(const std::string& address, uint32_t fingerprint);

  size_t size() const { return text_items() + added_; }
  size_t text_items() const { return in_text_.size() - removed_; }
  // Precondition: index <= size().
  Boundary before(size_t index);
  // Precondition: index < size().
  Item at(size_t index);
  // Returns the ids for `count` items that `log` inserts before the index.
  std::vector<std::string> new_ids(size_t index, size_t count, LogId log);

 private:
  size_t count_removals(uint32_t end);
  size_t remaining_before(uint32_t index_in_text);
  size_t added_before(uint32_t index_in_text);

  ElementBuffer& elements_;
  const std::string added_prefix_;
  const std::string removed_prefix_;
  const TextRange in_text_;
  const size_t removed_;
  const size_t added_;
};

}  // namespace capstan::json
