#include "server/json/pattern.h"

#include <re2/re2.h>

#include <algorithm>

#include "server/json/scanner.h"

namespace capstan::json {
namespace {

std::string with_strict_dots(std::string_view text) {
  std::string out;
  bool is_escaped = false, in_class = false;
  for (const char c : text) {
    c == '.' && !is_escaped&& !in_class ? out += "[^\\n\\r]" : out += c;
    if (!is_escaped && (c == '[' || c == ']')) in_class = c == '[';
    is_escaped = !is_escaped && c == '\\';
  }
  return out;
}

}  // namespace

std::optional<Pattern> Pattern::compile(std::string_view text, Dialect dialect, Budget& budget) {
  constexpr size_t kStepsPerInstruction = 16;
  if (text.size() > kMaxPatternBytes) return std::nullopt;
  const auto has_pair = [&](auto test) { return std::adjacent_find(text.begin(), text.end(), test) != text.end(); };
  // A Unicode class has hundreds of ranges, and so may a range that ignores case.
  const bool has_classes =
      has_pair([](char a, char b) { return a == '\\' ? b == 'p' || b == 'P' : a == '(' && b == '?'; });
  budget.charge((has_classes ? 256 : 16) * (1 + text.size()));
  re2::RE2::Options options(re2::RE2::Quiet);
  options.set_max_mem(kMaxPatternMemory);
  options.set_never_capture(true);
  Pattern pattern;
  pattern.compiled_ = std::make_shared<const re2::RE2>(
      dialect == Dialect::kOperator ? std::string(text) : with_strict_dots(text), options);
  if (pattern.compiled_->error_code() == re2::RE2::ErrorPatternTooLarge) budget.charge(kMaxSteps / 10);
  if (!pattern.compiled_->ok()) return std::nullopt;
  pattern.width_ = static_cast<size_t>(pattern.compiled_->ProgramSize());
  budget.charge(kStepsPerInstruction * pattern.width_);
  // Only a counted repetition multiplies the pattern. Few of a class's instructions run at one byte.
  if (!has_pair([](char a, char b) { return a == '{' && is_digit(b); }))
    pattern.width_ = std::min(pattern.width_, 8 * (1 + text.size()));
  pattern.is_anchored_ = dialect == Dialect::kMatch;
  return pattern;
}

bool Pattern::matches(std::string_view text, Budget& budget) const {
  constexpr size_t kInstructionsPerStep = 8;
  budget.charge(4 + (1 + text.size()) * width_ / kInstructionsPerStep);
  const re2::StringPiece piece(text.data(), text.size());
  return is_anchored_ ? re2::RE2::FullMatch(piece, *compiled_) : re2::RE2::PartialMatch(piece, *compiled_);
}

}  // namespace capstan::json
