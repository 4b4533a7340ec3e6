// Summarises key names as a few patterns, such as user:* for user:1:name and user:2:mail, in bounded memory.
//
// Keys belong to the same pattern if they have the same family. The pattern is then their common prefix.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"

namespace capstan {

// The start of the key, up to its first separator or digit. It is empty if the key seems to begin with an id.
std::string_view key_family(std::string_view key);

class KeyPatterns {
 public:
  // Further families become the pattern "*".
  static constexpr size_t kMaxFamilies = 6;
  static constexpr size_t kMaxPrefixBytes = 64;

  void add(std::string_view key);
  void merge(const KeyPatterns& other);

  bool empty() const { return patterns_.empty(); }
  // Sorted. They are for people to read: a key's own * is not escaped.
  std::vector<std::string> texts() const;

  void encode(Encoder& out) const;
  static KeyPatterns decode(Decoder& in);

 private:
  struct Pattern {
    std::string family;
    std::string prefix;
    bool is_whole_key = false;
  };

  void add(std::string_view family, std::string_view prefix, bool is_whole_key);

  std::vector<Pattern> patterns_;
};

}  // namespace capstan
