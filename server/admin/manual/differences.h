// The table of the known differences from Redis, for docs/reference/compatibility.md.
#pragma once

#include <span>
#include <string_view>

namespace capstan::manual {

// The texts are Markdown.
struct Difference {
  std::string_view topic;
  std::string_view redis;
  std::string_view capstan;
  std::string_view reason;
};

struct DifferenceGroup {
  std::string_view title;
  std::span<const Difference> differences;
};

std::span<const DifferenceGroup> difference_groups();

}  // namespace capstan::manual
