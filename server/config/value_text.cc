#include "server/config/value_text.h"

#include <charconv>
#include <functional>

#include "base/digits.h"
#include "base/text.h"
#include "quorum/model/resolve.h"
#include "resp/inline.h"
#include "server/table/level.h"

namespace capstan {
namespace {

struct Unit {
  std::string_view name;
  uint64_t bytes;
};
constexpr Unit kUnits[] = {{"", 1},
                           {"b", 1},
                           {"k", 1000},
                           {"kb", 1024},
                           {"m", 1000 * 1000},
                           {"mb", 1024 * 1024},
                           {"g", 1000ull * 1000 * 1000},
                           {"gb", 1024ull * 1024 * 1024}};

bool is_bare(std::string_view word) {
  if (word.empty()) return false;
  for (const char c : word) {
    if (c <= ' ' || c > '~' || c == '"' || c == '\'' || c == '\\' || c == '#') return false;
  }
  return true;
}

}  // namespace

std::optional<uint64_t> parse_memory(std::string_view text) {
  uint64_t number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (error != std::errc()) return std::nullopt;
  const std::string_view unit_name = text.substr(static_cast<size_t>(end - text.data()));
  for (const Unit& unit : kUnits) {
    if (!same_word(unit.name, unit_name)) continue;
    if (number > UINT64_MAX / unit.bytes) return std::nullopt;
    return number * unit.bytes;
  }
  return std::nullopt;
}

void append_quoted(std::string& text, std::string_view word, std::string_view by_letter) {
  constexpr std::string_view kLetters = "abtnvfr";  // from \a to \r
  text += '"';
  for (const char c : word) {
    if (c == '"' || c == '\\') text += '\\';
    if (c >= ' ' && c <= '~') {
      text += c;
    } else if (by_letter.contains(c)) {
      text += {'\\', kLetters.at(c - '\a')};
    } else {
      text += "\\x" + to_hex({&c, 1});
    }
  }
  text += '"';
}

std::string quote_word(std::string_view word) {
  if (is_bare(word)) return std::string(word);
  std::string text;
  append_quoted(text, word, "\n\r\t");
  return text;
}

std::string join_words(std::span<const std::string_view> words) {
  std::string line;
  for (const std::string_view word : words) {
    if (!line.empty()) line += ' ';
    line += quote_word(word);
  }
  return line;
}

std::optional<std::vector<std::string>> split_words(std::string_view line) {
  std::vector<std::string_view> views;
  std::string unescaped;
  if (!resp::split_inline(line, views, unescaped)) return std::nullopt;
  return std::vector<std::string>(views.begin(), views.end());
}

void escape_semicolon_patterns(std::span<std::string_view> words, std::string_view line) {
  for (size_t i = 0; i + 1 < words.size(); ++i) {
    if (words[i] != ";" || (i > 0 && words[i - 1] != ";")) continue;
    const char* const at = words[i].data();
    const bool is_quoted = std::less()(at, line.data()) || !std::less()(at, line.data() + line.size());
    if (is_quoted && (parse_level(words[i + 1]) || parse_policy(words[i + 1]))) words[i] = "[;]";
  }
}

std::optional<std::vector<std::string>> split_pattern_rules(std::string_view line, size_t first) {
  std::vector<std::string_view> views;
  std::string unescaped;
  if (!resp::split_inline(line, views, unescaped)) return std::nullopt;
  escape_semicolon_patterns(std::span(views).subspan(first), line);
  return std::vector<std::string>(views.begin(), views.end());
}

std::vector<std::string_view> views_of(std::span<const std::string> words) { return {words.begin(), words.end()}; }

}  // namespace capstan
