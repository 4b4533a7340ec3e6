// The literal parts of a glob pattern (resp/glob.h). Comparing them rules out most names much faster than a match.
#pragma once

#include <algorithm>
#include <string_view>

namespace capstan {

class PatternLiterals {
 public:
  // It views the pattern, and ignores everything from the first class or escape on.
  explicit PatternLiterals(std::string_view pattern) {
    const std::string_view plain = pattern.substr(0, pattern.find_first_of("[\\"));
    for (size_t begin = 0; begin < plain.size();) {
      const size_t end = std::min(plain.find_first_of("*?", begin), plain.size());
      const std::string_view literal = plain.substr(begin, end - begin);
      if (begin == 0) {
        prefix_ = literal;
      } else if (end == pattern.size()) {
        suffix_ = literal;
      } else if (literal.size() > longest_inner_.size()) {
        longest_inner_ = literal;
      }
      begin = end + 1;
    }
  }

  // False: the name does not match the pattern.
  bool may_match(std::string_view name) const {
    return name.ends_with(suffix_) && name.starts_with(prefix_) && name.contains(longest_inner_);
  }

 private:
  std::string_view prefix_;
  std::string_view suffix_;
  std::string_view longest_inner_;
};

}  // namespace capstan
