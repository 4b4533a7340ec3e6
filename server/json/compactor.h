// Frees the text that a member's edits hide, without changing how the member merges with concurrent writes
// (docs/model.md, "JSON documents"). All methods may throw a Rejection.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "server/json/document.h"

namespace capstan::json {

// Edits merge with concurrent writes, and take about 50 bytes each. A replicated shard gives that up only where one
// command or one container has more of them than this.
inline constexpr size_t kMostMergedEdits = 20'000;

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
  void drop_removals(Node& array, uint32_t first, uint32_t end);
  void amend(const Stored& element, std::string bytes);

  Document& document_;
  // The document changes only at the end, so that its nodes stay valid.
  std::vector<std::pair<std::string_view, std::string>> amended_;
  std::vector<std::string> erased_;
};

}  // namespace capstan::json
