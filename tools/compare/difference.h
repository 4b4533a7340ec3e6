// The first difference that a comparison has found in a key or a function library.
#pragma once

#include <string>
#include <string_view>

namespace capstan::tools::compare {

// The two servers: the one that -h and -p name, and the one that --with names.
enum Side : size_t { kHere, kThere };

struct Difference {
  // Keeps short excerpts, which include the first byte in which the two values differ.
  Difference(std::string_view name, std::string_view place, std::string_view ours, std::string_view theirs);

  std::string kind;  // docs/reference/admin.md lists them
  std::string at;    // a field, member, index or entry; empty: the whole key
  std::string here;
  std::string there;
};

inline constexpr std::string_view kAbsent = "(none)";

}  // namespace capstan::tools::compare
