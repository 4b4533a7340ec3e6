#include "base/text_file.h"

#include <iconv.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <cstring>
#include <fstream>

namespace capstan {
namespace {

constexpr std::string_view kByteOrderMark = "\uFEFF";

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
Result<std::string> read_text_file(const std::string& path) {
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

size_t leading_space_bytes(std::string_view text) {
  if (!text.empty() && kAsciiBlanks.contains(text[0])) return 1;
  for (const std::string_view space :
       {"\u00A0", "\u2002", "\u2003", "\u2009", "\u200B", "\u202F", "\u3000", "\uFEFF"}) {
    if (text.starts_with(space)) return space.size();
  }
  return 0;
}

std::string_view trim_spaces(std::string_view text) {
  while (const size_t bytes = leading_space_bytes(text)) text.remove_prefix(bytes);
  size_t end = 0;
  for (size_t at = 0; at < text.size();) {
    const size_t bytes = leading_space_bytes(text.substr(at));
    at += std::max<size_t>(bytes, 1);
    if (bytes == 0) end = at;
  }
  return text.substr(0, end);
}

std::vector<std::string> visible_lines(std::string_view text) {
  std::vector<std::string> lines(1);
  char previous = '\0';
  for (const char c : text) {
    if (c == '\0') continue;
    if (c != '\r' && c != '\n') {
      lines.back() += c;
    } else if (previous != '\r' || c == '\r') {
      lines.emplace_back();
    }
    previous = c;
  }
  for (std::string& line : lines) line = std::string(trim_spaces(line));
  return lines;
}

std::string without_value(std::string_view name) {
  const size_t separator = name.find_first_of("=: \t\r\n\"'", 1);
  if (separator >= name.size() - 1) return std::string(name);
  return std::string(name.substr(0, separator + 1)) + "...";
}

}  // namespace capstan
