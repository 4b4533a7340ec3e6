// Reads and writes of strings. A value that was read stays valid until the next write to its key, or until the write
// set ends or is suspended.
#pragma once

#include <cstdint>
#include <deque>
#include <string>
#include <string_view>

#include "quorum/model/number.h"
#include "server/eval/evaluation_state.h"

namespace capstan {

struct StringRead {
  Lookup lookup = Lookup::kMissing;
  std::string_view value;  // empty unless found
};

class StringOperations {
 public:
  explicit StringOperations(EvaluationState& state) : state_(state) {}

  StringRead get(const KeyRef& key) { return range(key, 0, UINT64_MAX); }
  // Returns at most `length` bytes from `offset`. It reads only the chunks that hold them.
  StringRead range(const KeyRef& key, uint64_t offset, uint64_t length);
  // Sets `length` to the value's, or to 0.
  Lookup size(const KeyRef& key, uint64_t& length);
  // As KeyOperations::resident(), and also for the chunks that hold these bytes of a string.
  bool resident(const KeyRef& key, uint64_t offset = 0, uint64_t length = UINT64_MAX);
  // Frees the value that was read last. A long one otherwise keeps its memory as long as the write set.
  void release(const StringRead& read) {
    if (!buffers_.empty() && buffers_.back().data() == read.value.data()) buffers_.pop_back();
  }

  // Replaces a key of any type. The value is borrowed: pass an argument of the command, or use Evaluation::keep().
  void set(const KeyRef& key, std::string_view value, bool keep_ttl = false);
  // Writes borrowed bytes at `offset`, pads with zero bytes, and keeps the TTL. Creates a missing key.
  // Precondition: the key is missing or a string.
  void splice(const KeyRef& key, uint64_t offset, std::string_view bytes);
  // Increments the value and keeps the TTL. `sum` is the result as the caller computed it; it is copied if needed.
  // Precondition: the key is missing or a number.
  void add(const KeyRef& key, const Number& addend, std::string_view sum);

  // Frees all values that were read.
  void reset() {
    if (!buffers_.empty()) buffers_.clear();
  }
  void free_buffers() { std::string().swap(resolved_); }

 private:
  void expect_splice(const LoadedKey& loaded, uint64_t offset, uint64_t length);

  EvaluationState& state_;
  std::string resolved_;             // the last value that the resolver had to compute
  std::deque<std::string> buffers_;  // values that had to be copied or assembled
};

}  // namespace capstan
