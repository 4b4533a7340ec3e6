// The messages of hinted handoff. A hint is a record of a writer log, stored by a node that is not a home replica.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "quorum/model/clock.h"

namespace capstan {

// A message ends with the record that reaches this size.
inline constexpr uint64_t kHintBatchBytes = 1 << 20;

// Consecutive encoded records of one log.
struct RecordRun {
  Dot first;
  std::vector<std::string> records;

  uint64_t last() const { return first.number + records.size() - 1; }
  uint64_t bytes() const;
};

// From a coordinator to a fallback node, which answers with the id once the records are durable.
struct HintBatch {
  uint64_t id = 0;
  Clock settled;  // a majority of the home replicas has these records
  std::vector<RecordRun> runs;

  void encode(Encoder& out) const;
  // A malformed record fails the decoder.
  static HintBatch decode(Decoder& in);
};

// A home replica's answer to a fallback node's offer, for the logs that were offered.
struct HomePosition {
  Clock held;
  Clock settled;

  void encode(Encoder& out) const;
  static HomePosition decode(Decoder& in) { return {Clock::decode(in), Clock::decode(in)}; }
};

}  // namespace capstan
