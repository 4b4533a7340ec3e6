#include "server/traffic/key_patterns.h"

#include <algorithm>

namespace capstan {
namespace {

constexpr std::string_view kKeySeparators = ":/.|";
constexpr std::string_view kDecimalDigits = "0123456789";

// The common prefix of user:17 and user:18 says no more than user: does.
std::string_view without_partial_segment(std::string_view prefix) {
  const size_t separator = prefix.find_last_of(kKeySeparators);
  return prefix.substr(0,
                       (separator != std::string_view::npos ? separator : prefix.find_last_not_of(kDecimalDigits)) + 1);
}

}  // namespace

std::string_view key_family(std::string_view key) {
  constexpr size_t kMaxFamilyBytes = 32;
  key = key.substr(0, kMaxFamilyBytes);
  const auto is_digit = [](char c) { return c >= '0' && c <= '9'; };
  const auto end =
      std::ranges::find_if(key, [&](char c) { return is_digit(c) || std::ranges::contains(kKeySeparators, c); });
  const std::string_view family(key.begin(), end);
  const bool is_id =
      end != key.end() && is_digit(*end) && family.find_first_not_of("abcdefABCDEF{") == std::string_view::npos;
  return is_id ? std::string_view() : family;
}

void KeyPatterns::add(std::string_view key) {
  add(key_family(key), key.substr(0, kMaxPrefixBytes), key.size() <= kMaxPrefixBytes);
}

void KeyPatterns::add(std::string_view family, std::string_view prefix, bool is_whole_key) {
  const auto pattern = std::ranges::find(patterns_, family, &Pattern::family);
  if (pattern != patterns_.end()) {
    pattern->is_whole_key &= is_whole_key && pattern->prefix == prefix;
    pattern->prefix.erase(std::ranges::mismatch(pattern->prefix, prefix).in1, pattern->prefix.end());
  } else if (patterns_.size() < kMaxFamilies || family.empty()) {
    patterns_.push_back({std::string(family), std::string(prefix), is_whole_key});
  } else {
    add("", "", false);
  }
}

void KeyPatterns::merge(const KeyPatterns& other) {
  for (const Pattern& pattern : other.patterns_) add(pattern.family, pattern.prefix, pattern.is_whole_key);
}

std::vector<std::string> KeyPatterns::texts() const {
  std::vector<std::string> texts;
  texts.reserve(patterns_.size());
  for (const Pattern& pattern : patterns_)
    texts.push_back(pattern.is_whole_key ? pattern.prefix : std::string(without_partial_segment(pattern.prefix)) + '*');
  std::ranges::sort(texts);
  return texts;
}

void KeyPatterns::encode(Encoder& out) const {
  out.varint(patterns_.size());
  for (const Pattern& pattern : patterns_) {
    out.bytes(pattern.family);
    out.bytes(pattern.prefix);
    out.u8(pattern.is_whole_key ? 1 : 0);
  }
}

KeyPatterns KeyPatterns::decode(Decoder& in) {
  KeyPatterns patterns;
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
    const std::string_view family = in.bytes();
    const std::string_view prefix = in.bytes();
    patterns.add(family, prefix, in.u8() != 0);
  }
  return patterns;
}

}  // namespace capstan
