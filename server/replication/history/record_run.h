// Consecutive records of one log, as a history file or a message holds them (lmdb-store/FORMAT.md, "Log history").
// A writer's record is an entry without a term.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "consensus/types.h"
#include "quorum/model/clock.h"

namespace capstan {

inline constexpr std::string_view kCatchUpMessage = "history";  // catch_up.h

struct EncodedRun {
  uint64_t first = 0;
  std::string bytes = {};

  void add(const consensus::Entry& entry) {
    Encoder out(bytes);
    out.varint(entry.term);
    out.bytes(entry.record);
    out.bytes(entry.configuration);
  }
  // Returns views into `bytes`, or nothing if these are malformed.
  std::vector<consensus::Entry> entries() const {
    std::vector<consensus::Entry> all;
    Decoder in(bytes);
    while (in.ok() && in.remaining() > 0) all.push_back({in.varint(), in.bytes(), in.bytes()});
    if (!in.ok()) all.clear();
    return all;
  }
};

// A run that is decoded once and then read by number.
class DecodedRun {
 public:
  explicit DecodedRun(EncodedRun run) : run_(std::move(run)), entries_(run_.entries()) {}
  DecodedRun(const DecodedRun&) = delete;

  bool contains(uint64_t number) const { return number >= run_.first && number - run_.first < entries_.size(); }
  const consensus::Entry& at(uint64_t number) const { return entries_[number - run_.first]; }

 private:
  const EncodedRun run_;
  const std::vector<consensus::Entry> entries_;
};

// The records that take a replica up to the clock `to`.
struct RecordBatch {
  Clock to;
  std::map<LogId, EncodedRun> runs = {};
};

}  // namespace capstan
