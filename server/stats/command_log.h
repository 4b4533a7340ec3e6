// The entries of COMMANDLOG and SLOWLOG for one worker's clients. Belongs to the worker; the commands gather those of
// all workers, and sort them by id.
#pragma once

#include <cstdint>
#include <deque>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace capstan {

enum class CommandLogKind : uint8_t { kSlow, kLargeRequest, kLargeReply };
inline constexpr size_t kCommandLogKinds = 3;

// The size of the command as a RESP array.
size_t request_bytes(std::span<const std::string_view> words);
// An upper bound of that, which is cheaper to compute.
inline size_t request_bytes_bound(std::span<const std::string_view> words) {
  constexpr size_t kMaxFramingBytes = 16;
  size_t bytes = kMaxFramingBytes * (words.size() + 1);
  for (const std::string_view word : words) bytes += word.size();
  return bytes;
}

// At most 32 words of at most 128 bytes, as Redis keeps them, in one allocation.
class LoggedWords {
 public:
  LoggedWords() = default;
  explicit LoggedWords(std::span<const std::string_view> words);

  bool empty() const { return count_ == 0; }
  // "... (n more arguments)" and "... (n more bytes)" stand for what was left out.
  std::vector<std::string> unpack() const;

 private:
  size_t count_ = 0;    // of the original words
  std::string packed_;  // each word's original size, then its first bytes
};

struct CommandLogEntry {
  uint64_t id = 0;  // unique in the node's log of its kind, ascending
  int64_t time_s = 0;
  int64_t value = 0;  // microseconds or bytes
  LoggedWords words;
  std::string peer_address;
  std::string client_name;
};

class CommandLog {
 public:
  // Returns the new entry to fill in. A full log reuses the memory of its oldest one, because under overload every
  // command is slow. Precondition: max_entries > 0.
  CommandLogEntry& add(size_t max_entries) {
    entries_.push_front(entries_.size() < max_entries ? CommandLogEntry() : std::move(entries_.back()));
    trim(max_entries);
    return entries_.front();
  }
  void trim(size_t max_entries) {
    while (entries_.size() > max_entries) entries_.pop_back();
  }
  void clear() { entries_.clear(); }
  const std::deque<CommandLogEntry>& entries() const { return entries_; }  // newest first

 private:
  std::deque<CommandLogEntry> entries_;
};

}  // namespace capstan
