// Decides which lines of a progress report go into a log, so that a tool can run for months without filling it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>

namespace capstan {

// A line in new words is due at once. While only its numbers change, the pauses double from a second to ten minutes.
class ProgressPacer {
 public:
  // Returns true if the caller should print the line.
  bool is_due(std::string_view line, int64_t now_ms) {
    std::string words(line);
    std::erase_if(words, [](char c) { return c >= '0' && c <= '9'; });
    const bool is_new = pause_ms_ == 0 || words != words_;
    if (!is_new && (line == printed_ || now_ms < printed_ms_ + pause_ms_)) return false;
    pause_ms_ = is_new ? kFirstPauseMs : std::min(2 * pause_ms_, kLongestPauseMs);
    words_ = std::move(words);
    printed_ = line;
    printed_ms_ = now_ms;
    return true;
  }

 private:
  static constexpr int64_t kFirstPauseMs = 1000;
  static constexpr int64_t kLongestPauseMs = 600'000;

  std::string printed_;
  std::string words_;  // printed_ without its digits
  int64_t printed_ms_ = 0;
  int64_t pause_ms_ = 0;
};

}  // namespace capstan
