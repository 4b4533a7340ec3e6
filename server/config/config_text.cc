#include "server/config/config_text.h"

#include <algorithm>

#include "base/text_file.h"
#include "server/config/directives.h"
#include "server/config/value_text.h"

namespace capstan {
namespace {

void skip_spaces(std::string_view& text) {
  while (const size_t bytes = leading_space_bytes(text)) text.remove_prefix(bytes);
}

}  // namespace

std::vector<std::string_view> config_lines(std::string_view text) {
  std::vector<std::string_view> lines;
  while (!text.empty()) {
    lines.push_back(text.substr(0, text.find('\n')));
    text.remove_prefix(std::min(lines.back().size() + 1, text.size()));
  }
  return lines;
}

Result<std::vector<std::string>> config_words(std::string_view line) {
  skip_spaces(line);
  line = line.substr(0, line.find_last_not_of(kAsciiBlanks) + 1);
  if (line.empty() || line[0] == '#') return std::vector<std::string>();
  size_t name_bytes = 0;
  while (name_bytes < line.size() && leading_space_bytes(line.substr(name_bytes)) == 0) ++name_bytes;
  const std::string name(line.substr(0, name_bytes));
  line.remove_prefix(name_bytes);
  if (!line.starts_with(' ') && !line.starts_with('\t')) skip_spaces(line);
  const std::string text = name + " " + std::string(line);
  const Directive* const directive = find_directive(name);
  std::optional<std::vector<std::string>> words =
      directive != nullptr && directive->has(kByPattern) ? split_pattern_rules(text, 1) : split_words(text);
  // The arguments may be a password, so the error leaves them out.
  if (!words) return Error{ErrorCode::kInvalid, quote_word(without_value(name.substr(0, 64))) + ": unbalanced quotes"};
  return std::move(*words);
}

}  // namespace capstan
