// The regular expressions of filters (docs/json.md, "Filters"). A search follows all states of the automaton at once,
// so it takes at most one step per state and character.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "server/json/limits.h"

namespace capstan::json {

class Pattern {
 public:
  // Returns nullopt if the syntax is invalid or unsupported, or a limit is exceeded.
  static std::optional<Pattern> compile(std::string_view text, Budget& budget);
  // Whether any part of the text matches. Returns false once the budget is exhausted.
  bool search(std::string_view text, Budget& budget) const;

 private:
  class Compiler;
  enum class Op : uint8_t { kCharacter, kFork, kJump, kStart, kEnd, kBoundary, kNoBoundary };
  struct State {
    Op op;
    int argument = 0;  // kCharacter: an index into sets_; kFork and kJump: the distance to the target
  };
  struct Range {
    char32_t first;
    char32_t last;
  };
  struct CharacterSet {
    std::vector<Range> ranges;
    bool negated = false;
  };

  bool contains(const CharacterSet& set, char32_t c) const;
  static bool passes(Op op, char32_t before, char32_t after);

  std::vector<State> states_;  // the text matches if the search gets behind the last one
  std::vector<CharacterSet> sets_;
  bool ignores_case_ = false;
};

}  // namespace capstan::json
