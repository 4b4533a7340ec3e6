// Estimates the memory that a request needs on the node where it needs most. The constants follow the measured growth
// of anonymous RSS, including the moments at which a vector doubles.
//
// When a request arrives, only its own size is known. What it writes is counted during its evaluation, as are its
// replies and its working memory (table/request_guard.h).
#pragma once

#include <cstdint>

namespace capstan {

// Of one command, or of all the commands of a transaction.
struct RequestSize {
  uint64_t bytes = 0;  // of the arguments
  uint64_t arguments = 0;
  uint64_t commands = 1;

  // --- what it writes
  uint64_t keys = 0;
  uint64_t few_elements = 0;   // of keys that get at most kMaxFewElements
  uint64_t many_elements = 0;  // of the other keys
  bool is_transaction = false;
  bool spans_shards = false;

  static constexpr uint64_t kMaxFewElements = 16;

  void add_elements_of_key(uint64_t count) { (count <= kMaxFewElements ? few_elements : many_elements) += count; }
  RequestSize& operator+=(const RequestSize& other) {
    bytes += other.bytes;
    arguments += other.arguments;
    commands += other.commands;
    keys += other.keys;
    few_elements += other.few_elements;
    many_elements += other.many_elements;
    return *this;
  }
};

// In a cluster, the bytes are in the task, a link, the log and the rows, which takes up to five times their size. A
// single node takes three times. The rest is for earlier large writes, which may still be in the log and in changed
// rows.
inline uint64_t cost_of_bytes(const RequestSize& size, bool is_clustered) {
  return (is_clustered ? 7 : 5) * size.bytes;
}

// A transaction keeps elements in an ordered overlay, and a leader keeps them as pending state.
inline uint64_t cost_of_one_of_many_elements(const RequestSize& size, bool is_clustered) {
  if (size.is_transaction) return 740;
  return is_clustered ? 380 : 270;
}

inline uint64_t request_cost(const RequestSize& size, bool is_clustered) {
  constexpr uint64_t kPerArgument = 70;
  constexpr uint64_t kPerCommand = 140;
  constexpr uint64_t kPerFewElement = 100;
  const uint64_t per_key = size.spans_shards ? 850 : 550;  // across shards, with a lock
  return cost_of_bytes(size, is_clustered) + kPerArgument * size.arguments + kPerCommand * size.commands +
         per_key * size.keys + kPerFewElement * size.few_elements +
         cost_of_one_of_many_elements(size, is_clustered) * size.many_elements;
}

}  // namespace capstan
