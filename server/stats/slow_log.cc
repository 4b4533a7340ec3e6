#include "server/stats/slow_log.h"

#include <algorithm>
#include <cstring>

namespace capstan {
namespace {

constexpr size_t kMaxLoggedWords = 32;
constexpr size_t kMaxLoggedBytes = 128;

}  // namespace

SlowLogWords::SlowLogWords(std::span<const std::string_view> words) : count_(words.size()) {
  if (count_ > kMaxLoggedWords) words = words.first(kMaxLoggedWords - 1);
  size_t bytes = 0;
  for (const std::string_view word : words) bytes += sizeof(size_t) + std::min(word.size(), kMaxLoggedBytes);
  packed_ = std::make_unique_for_overwrite<char[]>(bytes);
  char* to = packed_.get();
  for (const std::string_view word : words) {
    const size_t size = word.size();
    std::memcpy(to, &size, sizeof size);
    to = std::copy_n(word.data(), std::min(size, kMaxLoggedBytes), to + sizeof size);
  }
}

std::vector<std::string> SlowLogWords::unpack() const {
  std::vector<std::string> words(count_ > kMaxLoggedWords ? kMaxLoggedWords - 1 : count_);
  const char* from = packed_.get();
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
