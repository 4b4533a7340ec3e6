#include "server/json/pattern.h"

#include <re2/re2.h>

namespace capstan::json {

std::optional<Pattern> Pattern::compile(std::string_view text, Budget& budget) {
  constexpr size_t kStepsPerByte = 256;  // a Unicode class has hundreds of ranges
  constexpr size_t kStepsPerInstruction = 16;
  if (text.size() > kMaxPatternBytes || !budget.spend(kStepsPerByte * (1 + text.size()))) return std::nullopt;
  re2::RE2::Options options(re2::RE2::Quiet);
  options.set_max_mem(kMaxPatternMemory);
  options.set_never_capture(true);
  Pattern pattern;
  pattern.compiled_ = std::make_shared<const re2::RE2>(re2::StringPiece(text.data(), text.size()), options);
  if (pattern.compiled_->error_code() == re2::RE2::ErrorPatternTooLarge) budget.spend(kMaxSteps / 10);
  if (!pattern.compiled_->ok() || !budget.spend(kStepsPerInstruction * pattern.compiled_->ProgramSize()))
    return std::nullopt;
  return pattern;
}

bool Pattern::search(std::string_view text, Budget& budget) const {
  constexpr size_t kInstructionsPerStep = 8;
  return budget.spend(4 + (1 + text.size()) * compiled_->ProgramSize() / kInstructionsPerStep) &&
         re2::RE2::PartialMatch({text.data(), text.size()}, *compiled_);
}

}  // namespace capstan::json
