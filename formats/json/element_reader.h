// Converts a document's text to its elements, one top-level member at a time. It has no limit on size, so it
// accepts every document that commands and merges can build. It does not look for repeated top-level names.
#pragma once

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "base/result.h"
#include "formats/json/scanner.h"

namespace capstan::json {

using Elements = std::vector<std::pair<std::string, std::string>>;  // id, value

class ElementReader {
 public:
  // The text must outlive the reader.
  explicit ElementReader(std::string_view text) : in_{text} {}

  bool done() const { return state_ == State::kDone; }
  // Returns the elements of the root or of the next member. Precondition: not done, and no error so far.
  Result<Elements> next();

 private:
  enum class State : uint8_t { kRoot, kMembers, kDone };

  Result<Elements> read_root();
  Result<Elements> read_member();
  std::string_view take_value();
  void skip_space();

  Scanner in_;
  State state_ = State::kRoot;
  uint64_t members_ = 0;
};

}  // namespace capstan::json
