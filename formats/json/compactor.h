// Frees the text that a member's edits hide, without changing how the member merges with concurrent writes
// (docs/internals/model.md, "JSON documents"). All methods may throw a Rejection.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "formats/json/document.h"

namespace capstan::json {

// A removal also applies to a concurrent assignment of the same text, and takes about 50 bytes. Compaction drops the
// removals of a container that has more than this.
inline constexpr size_t kMostKeptRemovals = 20'000;
// A shorter value is not worth a placeholder with its fingerprint.
inline constexpr size_t kLeastReplacedBytes = 32;

class Compactor {
 public:
  explicit Compactor(Document& document) : document_(document) {}

  // `member` is a top-level member or the root element. Only the Raft log may compact, because it amends elements.
  void compact(Node& member);

 private:
  // These return the text to store instead, or an empty string if the text stays.
  std::string compacted_original(Node& node);
  std::string compacted_value(Node& container);
  std::string placeholder_for(Fragment hidden);

  bool drop_deleted_member(Node& object, std::string_view escaped_name);
  void drop_removals(Node& array, uint32_t first);
  void amend(const Stored& element, std::string bytes);

  Document& document_;
  // The document changes only at the end, so that its nodes stay valid.
  std::vector<std::pair<std::string_view, std::string>> amended_;
  std::vector<std::string> erased_;
};

}  // namespace capstan::json
