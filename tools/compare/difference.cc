#include "tools/compare/difference.h"

namespace capstan::tools::compare {
namespace {

constexpr size_t kExcerptBytes = 60;

// Never cuts a UTF-8 character in two.
std::string excerpt(std::string_view text, size_t start, size_t size) {
  const auto boundary = [text](size_t offset) {
    for (int i = 0; i < 3 && offset > 0 && offset < text.size() && (text[offset] & 0xc0) == 0x80; ++i) ++offset;
    return offset;
  };
  const size_t first = boundary(start);
  const size_t end = boundary(start + size);
  return std::string(first > 0 ? "..." : "")
      .append(text.substr(first, end - first))
      .append(end < text.size() ? "..." : "");
}

}  // namespace

Difference::Difference(std::string_view name, std::string_view place, std::string_view ours, std::string_view theirs)
    : kind(name), at(excerpt(place, 0, 2 * kExcerptBytes)) {
  const auto common =
      static_cast<size_t>(std::mismatch(ours.begin(), ours.end(), theirs.begin(), theirs.end()).first - ours.begin());
  const size_t start = common < kExcerptBytes ? 0 : common - kExcerptBytes / 2;
  here = excerpt(ours, start, kExcerptBytes);
  there = excerpt(theirs, start, kExcerptBytes);
}

}  // namespace capstan::tools::compare
