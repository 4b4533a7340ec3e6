// Converts between the indexes and the slots (elements.h) of an array that has edits. It only counts ranges of edits,
// so its cost is logarithmic in their number.
#pragma once

#include <string>

#include "base/ids.h"
#include "server/json/element_buffer.h"
#include "server/json/text_reader.h"

namespace capstan::json {

// It is valid until items are added or removed.
class ArrayLayout {
 public:
  struct Item {
    uint32_t index_in_text = 0;
    const Stored* added = nullptr;
  };

  ArrayLayout(ElementBuffer& elements, TextReader& reader, const std::string& address, Fragment text);

  // A slot completes these ids.
  static std::string added_prefix(const std::string& address);
  static std::string removed_prefix(const std::string& address, uint32_t fingerprint);

  size_t size() const { return in_text_ - removed_ + added_; }
  // Precondition: index < size().
  Item at(size_t index);
  // Returns the ids for `count` items that `log` inserts before the index.
  std::vector<std::string> new_ids(size_t index, size_t count, LogId log);

 private:
  size_t remaining_before(uint32_t index_in_text);
  size_t added_before(uint32_t index_in_text);

  ElementBuffer& elements_;
  const std::string added_prefix_;
  const std::string removed_prefix_;
  const uint32_t in_text_;
  const size_t removed_;
  const size_t added_;
};

}  // namespace capstan::json
