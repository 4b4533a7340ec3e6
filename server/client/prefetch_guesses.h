// Guesses which key and element a command will need, so that their memory can be prefetched.
#pragma once

#include <span>
#include <string_view>

#include "server/table/command.h"

namespace capstan {

// A number below 1000 and its line end, taken off the front; 0 if that is not what is there.
inline size_t take_small_number(std::string_view& bytes) {
  size_t number = 0;
  size_t i = 0;
  while (i < bytes.size() && i < 3 && bytes[i] >= '0' && bytes[i] <= '9') number = number * 10 + (bytes[i++] - '0');
  if (i == 0 || bytes.substr(i, 2) != "\r\n") return 0;
  bytes.remove_prefix(i + 2);
  return number;
}

// The second word of the array of bulk strings at the front, where usually the key is; empty where it is not in sight.
// A guess that may be wrong.
inline std::string_view second_word(std::string_view bytes) {
  std::string_view word;
  if (!bytes.starts_with('*')) return {};
  bytes.remove_prefix(1);
  if (take_small_number(bytes) < 2) return {};
  for (int i = 0; i < 2; ++i) {
    if (!bytes.starts_with('$')) return {};
    bytes.remove_prefix(1);
    const size_t size = take_small_number(bytes);
    if (size == 0 || bytes.size() < size + 2) return {};
    word = bytes.substr(0, size);
    bytes.remove_prefix(size + 2);
  }
  return word;
}

// The element of a collection that the command is about, or the first of them; empty: none that is known.
inline std::string_view named_element(const CommandSpec& spec, std::span<const std::string_view> words) {
  if ((spec.flags & kFast) == 0 || words.size() < 3) return {};
  // HGETEX and the like list their fields after a few options and `FIELDS count`. A wrong guess costs only time.
  constexpr size_t kLastOption = 5;
  for (size_t i = 2; spec.elements == ElementKind::kField && i <= kLastOption && i + 2 < words.size(); ++i) {
    if (words[i] == "FIELDS" || words[i] == "fields") return words[i + 2];
  }
  if (spec.elements == ElementKind::kField || spec.elements == ElementKind::kMember) return words[2];
  return spec.elements == ElementKind::kScore ? words.back() : std::string_view();
}

}  // namespace capstan
