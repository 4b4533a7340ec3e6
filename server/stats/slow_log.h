// SLOWLOG's entries of one worker's clients. Belongs to the worker; SLOWLOG gathers all workers' and sorts by id.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace capstan {

struct SlowLogEntry {
  uint64_t id = 0;  // unique in the node, ascending
  int64_t time_s = 0;
  int64_t elapsed_us = 0;
  std::vector<std::string> words;  // from SlowLogWords
  std::string peer_address;
  std::string client_name;
};

// At most 32 words of at most 128 bytes, as Redis keeps them, in one allocation.
class SlowLogWords {
 public:
  SlowLogWords() = default;
  explicit SlowLogWords(std::span<const std::string_view> words);

  bool empty() const { return count_ == 0; }
  // "... (n more arguments)" and "... (n more bytes)" stand for what was left out.
  std::vector<std::string> unpack() const;

 private:
  size_t count_ = 0;                // of the original words
  std::unique_ptr<char[]> packed_;  // each word's original size, then its first bytes
};

class SlowLog {
 public:
  void add(SlowLogEntry entry, size_t max_entries) {
    entries_.push_front(std::move(entry));
    trim(max_entries);
  }
  void trim(size_t max_entries) {
    while (entries_.size() > max_entries) entries_.pop_back();
  }
  void clear() { entries_.clear(); }
  const std::deque<SlowLogEntry>& entries() const { return entries_; }  // newest first

 private:
  std::deque<SlowLogEntry> entries_;
};

}  // namespace capstan
