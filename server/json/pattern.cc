#include "server/json/pattern.h"

#include "base/number_text.h"
#include "server/json/scanner.h"

namespace capstan::json {
namespace {

constexpr char32_t kLastCodePoint = 0x10ffff;
constexpr char32_t kEdge = kLastCodePoint + 1;  // stands before and behind the text

bool is_letter(char32_t c) { return (c | 0x20) >= 'a' && (c | 0x20) <= 'z'; }
bool is_word_character(char32_t c) { return is_letter(c) || is_digit(c) || c == '_'; }

}  // namespace

// Each rule appends its states to `out`, and returns false on an error. Jumps are relative, so states can be copied.
class Pattern::Compiler {
 public:
  Compiler(std::string_view text, Budget& budget) : in_{text}, budget_(budget) {}

  std::optional<Pattern> run() {
    pattern_.ignores_case_ = in_.take("(?i)");
    if (!alternatives(pattern_.states_, 0) || !in_.at_end()) return std::nullopt;
    return std::move(pattern_);
  }

 private:
  using States = std::vector<State>;
  static constexpr int64_t kUnbounded = INT64_MAX;

  static int length(const States& states) { return static_cast<int>(states.size()); }

  bool append(States& out, State state) {
    out.push_back(state);
    return budget_.spend(4) && out.size() <= kMaxPatternStates;
  }

  bool append_all(States& out, const States& states) {
    for (const State state : states) {
      if (!append(out, state)) return false;
    }
    return budget_.spend(1);
  }

  bool alternatives(States& out, unsigned nesting) {
    std::vector<int> exits;
    while (nesting <= kMaxPathNesting) {
      States branch;
      while (!in_.at_end() && in_.peek() != '|' && in_.peek() != ')') {
        States item;
        if (!atom(item, nesting) || !quantified(branch, item)) return false;
      }
      if (!in_.take("|")) {
        for (const int jump : exits) out[jump].argument = length(out) + length(branch) - jump;
        return append_all(out, branch);
      }
      if (!append(out, {Op::kFork, length(branch) + 2}) || !append_all(out, branch)) return false;
      exits.push_back(length(out));
      append(out, {Op::kJump});
    }
    return false;
  }

  bool quantified(States& out, const States& item) {
    if (in_.take("*")) return repeat(out, item, 0, kUnbounded);
    if (in_.take("+")) return repeat(out, item, 1, kUnbounded);
    if (in_.take("?")) return repeat(out, item, 0, 1);
    if (!in_.take("{")) return append_all(out, item);
    const auto count = [this] { return parse_integer(in_.take_while(is_digit)).value_or(-1); };
    const int64_t least = count();
    int64_t most = least;
    if (in_.take(",")) most = in_.peek() == '}' ? kUnbounded : count();
    return least >= 0 && least <= most && in_.take("}") && repeat(out, item, least, most);
  }

  bool repeat(States& out, const States& item, int64_t least, int64_t most) {
    in_.take("?");  // a lazy quantifier matches the same texts
    for (int64_t i = 0; i < (most == kUnbounded ? least : most); ++i) {
      if (i >= least && !append(out, {Op::kFork, length(item) + 1})) return false;
      if (!append_all(out, item)) return false;
    }
    return most != kUnbounded || (append(out, {Op::kFork, length(item) + 2}) && append_all(out, item) &&
                                  append(out, {Op::kJump, -length(item) - 1}));
  }

  bool atom(States& out, unsigned nesting) {
    if (in_.take("(?:") || in_.take("(")) return alternatives(out, nesting + 1) && in_.take(")");
    if (in_.take("^")) return append(out, {Op::kStart});
    if (in_.take("$")) return append(out, {Op::kEnd});
    if (in_.take("\\b")) return append(out, {Op::kBoundary});
    if (in_.take("\\B")) return append(out, {Op::kNoBoundary});
    if (std::string_view("*+?{").find(in_.peek()) != std::string_view::npos) return false;
    CharacterSet& set = pattern_.sets_.emplace_back();
    if (in_.take(".")) {
      set.negated = true;
      set.ranges.push_back({'\n', '\n'});
    } else if (!(in_.take("[") ? bracket(set) : named_class(set) || range(set, false))) {
      return false;
    }
    return append(out, {Op::kCharacter, static_cast<int>(pattern_.sets_.size() - 1)});
  }

  bool bracket(CharacterSet& set) {
    set.negated = in_.take("^");
    do {
      // Other dialects have nested classes and intersections, which must not pass for plain characters.
      if (in_.take("[") || in_.take("&&") || !(named_class(set) || range(set, true))) return false;
    } while (!in_.take("]"));
    return true;
  }

  // Takes \d, \s, \w or a complement of them, if one follows.
  bool named_class(CharacterSet& set) {
    static constexpr std::string_view kBounds[] = {"09", "\t\r  ", "09AZ__az"};
    if (in_.rest.size() < 2 || in_.peek() != '\\') return false;
    const size_t letter = std::string_view("dswDSW").find(in_.rest[1]);
    if (letter == std::string_view::npos) return false;
    in_.rest.remove_prefix(2);
    const bool complement = letter >= 3;
    char32_t gap = 0;
    for (std::string_view bounds = kBounds[letter % 3]; !bounds.empty(); bounds.remove_prefix(2)) {
      const Range part{static_cast<char32_t>(bounds[0]), static_cast<char32_t>(bounds[1])};
      set.ranges.push_back(complement ? Range{gap, part.first - 1} : part);
      gap = part.last + 1;
    }
    if (complement) set.ranges.push_back({gap, kLastCodePoint});
    return true;
  }

  bool range(CharacterSet& set, bool in_bracket) {
    const char32_t first = character();
    const char32_t last = in_bracket && !in_.rest.starts_with("-]") && in_.take("-") ? character() : first;
    set.ranges.push_back({first, last});
    return first <= last && last != kEdge;
  }

  // Returns kEdge on an error.
  char32_t character() {
    const bool escaped = in_.take("\\");
    const char32_t c = in_.take_code_point().value_or(kEdge);
    if (!escaped || !(is_letter(c) || is_digit(c))) return c;
    const size_t control = std::string_view("tnvfr").find(static_cast<char>(c));
    return control == std::string_view::npos ? kEdge : static_cast<char32_t>('\t' + control);
  }

  Scanner in_;
  Budget& budget_;
  Pattern pattern_;
};

std::optional<Pattern> Pattern::compile(std::string_view text, Budget& budget) {
  if (text.size() > kMaxPathBytes || !budget.spend(4 * text.size())) return std::nullopt;
  return Compiler(text, budget).run();
}

bool Pattern::contains(const CharacterSet& set, char32_t c) const {
  const char32_t other = ignores_case_ && is_letter(c) ? c ^ 0x20 : c;
  for (const auto [first, last] : set.ranges) {
    if ((c >= first && c <= last) || (other >= first && other <= last)) return !set.negated;
  }
  return set.negated;
}

// Whether the search goes on to the next state between these two characters.
bool Pattern::passes(Op op, char32_t before, char32_t after) {
  if (op == Op::kStart) return before == kEdge;
  if (op == Op::kEnd) return after == kEdge;
  if (op != Op::kBoundary && op != Op::kNoBoundary) return op == Op::kFork;
  return (is_word_character(before) != is_word_character(after)) == (op == Op::kBoundary);
}

bool Pattern::search(std::string_view text, Budget& budget) const {
  std::vector<int> visited_at(states_.size(), -1), active, next;
  budget.spend(8 + states_.size() / 16);
  Scanner in{text};
  char32_t before = kEdge;
  for (int position = 0;; ++position) {
    const char32_t c = in.take_code_point().value_or(kEdge);
    active.push_back(0);
    while (!active.empty() && budget.spend(1)) {
      const int at = active.back();
      active.pop_back();
      if (static_cast<size_t>(at) == states_.size()) return true;
      if (std::exchange(visited_at[at], position) == position) continue;
      const auto [op, argument] = states_[at];
      if (op == Op::kFork || op == Op::kJump) active.push_back(at + argument);
      if (passes(op, before, c)) active.push_back(at + 1);
      if (op == Op::kCharacter && budget.spend(sets_[argument].ranges.size() / 8) && contains(sets_[argument], c))
        next.push_back(at + 1);
    }
    if (c == kEdge || budget.exhausted()) return false;
    active.swap(next);
    before = c;
  }
}

}  // namespace capstan::json
