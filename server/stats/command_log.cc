#include "server/stats/command_log.h"

#include <algorithm>
#include <cstring>

namespace capstan {
namespace {

constexpr size_t kMaxLoggedWords = 32;
constexpr size_t kMaxLoggedBytes = 128;

// With the type and the line end.
size_t header_bytes(size_t number) {
  size_t bytes = 4;
  for (; number >= 10; number /= 10) ++bytes;
  return bytes;
}

}  // namespace

size_t request_bytes(std::span<const std::string_view> words) {
  size_t bytes = header_bytes(words.size());
  for (const std::string_view word : words) bytes += header_bytes(word.size()) + word.size() + 2;
  return bytes;
}

LoggedWords::LoggedWords(std::span<const std::string_view> words) : count_(words.size()) {
  if (count_ > kMaxLoggedWords) words = words.first(kMaxLoggedWords - 1);
  size_t bytes = 0;
  for (const std::string_view word : words) bytes += sizeof(size_t) + std::min(word.size(), kMaxLoggedBytes);
  packed_.resize(bytes);
  char* to = packed_.data();
  for (const std::string_view word : words) {
    const size_t size = word.size();
    std::memcpy(to, &size, sizeof size);
    to = std::copy_n(word.data(), std::min(size, kMaxLoggedBytes), to + sizeof size);
  }
}

std::vector<std::string> LoggedWords::unpack() const {
  std::vector<std::string> words(count_ > kMaxLoggedWords ? kMaxLoggedWords - 1 : count_);
  const char* from = packed_.data();
  for (std::string& word : words) {
    size_t size = 0;
    std::memcpy(&size, from, sizeof size);
    word.assign(from + sizeof size, std::min(size, kMaxLoggedBytes));
    from += sizeof size + word.size();
    if (size > kMaxLoggedBytes) word += "... (" + std::to_string(size - kMaxLoggedBytes) + " more bytes)";
  }
  if (count_ > words.size()) words.push_back("... (" + std::to_string(count_ - words.size()) + " more arguments)");
  return words;
}

}  // namespace capstan
