// Estimates the memory that a request needs on the node where it needs most. The constants are the measured growth of
// anonymous RSS, including the moments at which a vector doubles.
//
// It knows only the request. It overestimates a write that changes little, such as a DEL of missing keys. It does not
// cover what a request reads or computes: replies, scripts, parsed JSON, or the elements that a range removes.
#pragma once

#include <cstdint>

namespace capstan {

// Of one command, or of all the commands of a transaction.
struct RequestSize {
  uint64_t bytes = 0;  // of the arguments
  uint64_t arguments = 0;
  uint64_t commands = 1;

  // --- what it writes. size_of_command() counts these; without them the estimate is too low for many small arguments.
  uint64_t keys = 0;
  uint64_t few_elements = 0;      // of commands that write few to a key
  uint64_t many_elements = 0;     // of the other commands
  uint64_t further_elements = 0;  // instead of those two, for a key that an earlier command has written

  bool may_span_shards = false;  // there is more than one shard

  RequestSize& operator+=(const RequestSize& other) {
    bytes += other.bytes;
    arguments += other.arguments;
    commands += other.commands;
    keys += other.keys;
    few_elements += other.few_elements;
    many_elements += other.many_elements;
    further_elements += other.further_elements;
    may_span_shards |= other.may_span_shards;
    return *this;
  }
};

// In a cluster, the bytes are in the task, the log and the rows, and across shards also in a prepared row. A single
// node has no log in memory. A collection and a prepared branch each take one more copy there than a plain string.
inline uint64_t cost_of_bytes(const RequestSize& size, bool is_clustered) {
  if (is_clustered) return 5 * size.bytes;
  const bool has_elements = size.few_elements + size.many_elements + size.further_elements != 0;
  return has_elements || size.may_span_shards ? 7 * size.bytes / 2 : 3 * size.bytes;
}

inline uint64_t request_cost(const RequestSize& size, bool is_clustered) {
  constexpr uint64_t kPerArgument = 70;
  constexpr uint64_t kPerCommand = 140;
  constexpr uint64_t kPerFewElement = 100;
  constexpr uint64_t kPerFurtherElement = 740;                 // the transaction keeps them in an ordered overlay
  const uint64_t per_key = size.may_span_shards ? 850 : 550;   // across shards, with a lock
  const uint64_t per_many_element = is_clustered ? 380 : 270;  // at a leader, with pending state
  return cost_of_bytes(size, is_clustered) + kPerArgument * size.arguments + kPerCommand * size.commands +
         per_key * size.keys + kPerFewElement * size.few_elements + per_many_element * size.many_elements +
         kPerFurtherElement * size.further_elements;
}

}  // namespace capstan
