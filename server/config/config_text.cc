#include "server/config/config_text.h"

#include <iconv.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <fstream>

#include "server/config/value_text.h"

namespace capstan {
namespace {

constexpr std::string_view kByteOrderMark = "\uFEFF";
constexpr std::string_view kAsciiBlanks{" \t\r\n\v\f\x1a\0", 8};  // with the padding that ends some files

// Returns 0 if the text does not begin with white space.
size_t leading_space_bytes(std::string_view text) {
  if (!text.empty() && kAsciiBlanks.find(text[0]) != std::string_view::npos) return 1;
  for (const std::string_view space :
       {"\u00A0", "\u2002", "\u2003", "\u2009", "\u200B", "\u202F", "\u3000", "\uFEFF"}) {
    if (text.starts_with(space)) return space.size();
  }
  return 0;
}

void skip_spaces(std::string_view& text) {
  while (const size_t bytes = leading_space_bytes(text)) text.remove_prefix(bytes);
}

bool convert_from_utf16(std::string& text) {
  iconv_t converter = iconv_open("UTF-8", "UTF-16");
  if (reinterpret_cast<intptr_t>(converter) == -1) return false;
  std::string converted(2 * text.size(), '\0');
  char* in = text.data();
  char* out = converted.data();
  size_t in_left = text.size();
  size_t out_left = converted.size();
  iconv(converter, &in, &in_left, &out, &out_left);
  iconv_close(converter);
  text = converted.substr(0, converted.size() - out_left);
  return in_left == 0;
}

}  // namespace

// The path may name a directory, or a device that never ends.
Result<std::string> read_config_text(const std::string& path) {
  constexpr size_t kMaxBytes = 16 << 20;
  std::ifstream file(path);
  std::string text;
  for (char piece[4096]; file && text.size() <= kMaxBytes;) {
    text.append(piece, static_cast<size_t>(file.read(piece, sizeof piece).gcount()));
  }
  if (file.bad() || !file.is_open()) {
    const int number = errno;
    return Error{number == ENOENT ? ErrorCode::kNotFound : ErrorCode::kIo,
                 "cannot open " + path + ": " + std::strerror(number)};
  }
  if (text.size() > kMaxBytes) return Error{ErrorCode::kInvalid, path + " is larger than 16 MiB"};
  if ((text.starts_with("\xff\xfe") || text.starts_with("\xfe\xff")) && !convert_from_utf16(text))
    return Error{ErrorCode::kInvalid, path + " cannot be read as UTF-16: save it as UTF-8"};
  if (text.starts_with(kByteOrderMark)) text.erase(0, kByteOrderMark.size());
  if (text.find('\n') >= text.size() - 1) std::replace(text.begin(), text.end(), '\r', '\n');
  return text;
}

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
  std::optional<std::vector<std::string>> words = split_words(name + " " + std::string(line));
  // The arguments may be a password, so the error leaves them out.
  if (!words) return Error{ErrorCode::kInvalid, quote_word(name.substr(0, 64)) + ": unbalanced quotes"};
  return std::move(*words);
}

}  // namespace capstan
