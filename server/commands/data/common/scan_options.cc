#include "server/commands/data/common/scan_options.h"

#include "base/digits.h"
#include "base/text.h"
#include "resp/glob.h"
#include "resp/number.h"

namespace capstan {

std::optional<uint64_t> parse_cursor(std::string_view text) {
  if (text.empty()) return 0;
  const bool negative = text.front() == '-';
  if (negative || text.front() == '+') text.remove_prefix(1);
  const std::optional<uint64_t> cursor = parse_decimal<uint64_t>(text);
  return cursor && negative ? std::optional(-*cursor) : cursor;
}

bool KeyFilter::matches(std::string_view key, ElementKind kind) const {
  if (type && !same_word(*type, kind_name(kind))) return false;
  return !pattern || resp::glob_match(*pattern, key);
}

ScanOptions parse_scan_options(std::span<const std::string_view> words, ElementKind elements) {
  using Refusal = ScanOptions::Refusal;
  ScanOptions options;
  for (size_t i = 0; i < words.size() && options.refusal == Refusal::kNone; ++i) {
    const bool has_value = i + 1 < words.size();
    if (same_word(words[i], "novalues")) {
      options.ids_only = true;
      if (elements != ElementKind::kField) options.refusal = Refusal::kNotAHash;
    } else if (same_word(words[i], "noscores")) {
      options.ids_only = true;
      if (elements != ElementKind::kScore) options.refusal = Refusal::kNotASortedSet;
    } else if (elements == ElementKind::kString && same_word(words[i], "siblings")) {
      options.with_siblings = true;
    } else if (has_value && same_word(words[i], "match")) {
      options.filter.pattern = words[++i];
    } else if (has_value && elements == ElementKind::kString && same_word(words[i], "type")) {
      options.filter.type = words[++i];
    } else if (has_value && same_word(words[i], "count")) {
      const std::optional<int64_t> count = resp::parse_integer(words[++i]);
      if (!count) options.refusal = Refusal::kNotInteger;
      if (count && *count < 1) options.refusal = Refusal::kSyntax;
      if (count) options.count = static_cast<uint64_t>(*count);
    } else {
      options.refusal = Refusal::kSyntax;
    }
  }
  if (options.filter.pattern == "*") options.filter.pattern.reset();
  return options;
}

std::string_view refusal_text(ScanOptions::Refusal refusal) {
  switch (refusal) {
    case ScanOptions::Refusal::kNotInteger:
      return "ERR value is not an integer or out of range";
    case ScanOptions::Refusal::kNotAHash:
      return "ERR NOVALUES option can only be used in HSCAN";
    case ScanOptions::Refusal::kNotASortedSet:
      return "ERR NOSCORES option can only be used in ZSCAN";
    default:
      return "ERR syntax error";
  }
}

}  // namespace capstan
