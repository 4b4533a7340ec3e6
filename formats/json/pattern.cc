#include "formats/json/pattern.h"

#include <re2/re2.h>

#include <algorithm>

#include "base/clock.h"
#include "formats/json/scanner.h"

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

// A valid pattern that matched nothing would make its negation select every value.
std::nullopt_t refuse(Pattern::Dialect dialect, std::string_view error) {
  if (dialect != Pattern::Dialect::kOperator) reject(error);
  return std::nullopt;
}

std::nullopt_t too_large(Pattern::Dialect dialect) {
  return refuse(dialect, "ERR the regular expression is too large");
}

// RE2 lacks \p{Cn}, which RFC 9535 has, and many classes of Redis' engine.
bool has_unknown_class(const re2::RE2& pattern) {
  return pattern.error_code() == re2::RE2::ErrorBadCharRange &&
         (pattern.error_arg().starts_with("\\p") || pattern.error_arg().starts_with("\\P"));
}

std::shared_ptr<const re2::RE2> compile_re2(const std::string& text, Budget& budget) {
  re2::RE2::Options options(re2::RE2::Quiet);
  options.set_never_capture(true);
  std::shared_ptr<const re2::RE2> compiled;
  for (const size_t memory : {kMaxPatternMemory, kMaxLargePatternMemory}) {
    options.set_max_mem(static_cast<int64_t>(memory));
    compiled = std::make_shared<const re2::RE2>(text, options);
    if (compiled->error_code() != re2::RE2::ErrorPatternTooLarge) break;
    budget.charge(kMaxSteps / 10);
  }
  return compiled;
}

}  // namespace

std::optional<Pattern> Pattern::compile(std::string_view text, Dialect dialect, Budget& budget) {
  constexpr size_t kStepsPerInstruction = 16;
  if (text.size() > kMaxPatternBytes) return too_large(dialect);
  const auto has_pair = [&](auto test) { return std::adjacent_find(text.begin(), text.end(), test) != text.end(); };
  // A Unicode class has hundreds of ranges, and so may a range that ignores case.
  const bool has_classes =
      has_pair([](char a, char b) { return a == '\\' ? b == 'p' || b == 'P' : a == '(' && b == '?'; });
  budget.charge((has_classes ? 256 : 16) * (1 + text.size()));
  Pattern pattern;
  pattern.compiled_ = compile_re2(dialect == Dialect::kOperator ? std::string(text) : with_strict_dots(text), budget);
  const re2::RE2::ErrorCode error = pattern.compiled_->error_code();
  if (error == re2::RE2::ErrorPatternTooLarge || error == re2::RE2::ErrorRepeatSize) return too_large(dialect);
  if (has_unknown_class(*pattern.compiled_))
    return refuse(dialect, "ERR the regular expression has an unsupported Unicode class");
  if (!pattern.compiled_->ok()) return std::nullopt;
  pattern.width_ = static_cast<size_t>(pattern.compiled_->ProgramSize());
  budget.charge(kStepsPerInstruction * pattern.width_);
  pattern.is_anchored_ = dialect == Dialect::kMatch;
  // Only a counted repetition multiplies the pattern. Few of a class's instructions run at one byte. Without groups,
  // each byte starts at most one more copy, and only one copy is active if the repetition has a single start.
  size_t counted = 0;
  for (size_t i = 1; i < text.size(); ++i) counted += text[i - 1] == '{' && is_digit(text[i]);
  const size_t one_copy = 8 * (1 + text.size());
  // A group or an assertion may match the empty string, so all its copies can be active at once.
  const bool repeats_empty = has_pair(
      [](char a, char b) { return b == '{' && std::string_view(")^$ABEbz").find(a) != std::string_view::npos; });
  const bool starts_once = pattern.is_anchored_ || (text.starts_with('^') && !text.contains('|'));
  const bool has_one_start = starts_once && counted == 1 && !repeats_empty && text.find_first_of("(*+?") == text.npos;
  if (counted == 0 || has_one_start) pattern.width_ = std::min(pattern.width_, one_copy);
  pattern.width_per_byte_ = repeats_empty ? pattern.width_ : one_copy;
  return pattern;
}

bool Pattern::matches(std::string_view text, Budget& budget) const {
  constexpr size_t kInstructionsPerStep = 8;
  constexpr size_t kLeastSteps = 4;
  constexpr size_t kMostUntimedSteps = 32;
  constexpr int64_t kNanosecondsPerStep = 50;
  const size_t worst = (1 + text.size()) * std::min(width_, (1 + text.size()) * width_per_byte_) / kInstructionsPerStep;
  Budget(budget).charge(kLeastSteps + worst);  // the copy throws if the worst case does not fit
  const bool is_timed = worst > kMostUntimedSteps;
  const int64_t started_ns = is_timed ? monotonic_ns() : 0;
  const re2::StringPiece piece(text.data(), text.size());
  const bool found = is_anchored_ ? re2::RE2::FullMatch(piece, *compiled_) : re2::RE2::PartialMatch(piece, *compiled_);
  const size_t spent = is_timed ? static_cast<size_t>((monotonic_ns() - started_ns) / kNanosecondsPerStep) : worst;
  budget.charge(kLeastSteps + std::min(worst, spent));
  return found;
}

}  // namespace capstan::json
