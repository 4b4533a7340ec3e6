// Small numbers for logs, local to one environment: rows name a log by two bytes instead of eight. Numbers are given in
// the order in which logs are met and never change; kept in Table::kMeta. Read by the flush thread through a copy.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <cstdint>
#include <optional>
#include <vector>

#include "base/check.h"
#include "base/ids.h"
#include "quorum/model/clock.h"

namespace capstan::lmdb_store {

class LogDictionary {
 public:
  static constexpr size_t kLimit = 65536;

  LogId at(uint16_t index) const {
    CHECK(index < logs_.size(), "a row names a log that the dictionary does not have");
    return logs_[index];
  }
  size_t size() const { return logs_.size(); }
  const std::vector<LogId>& logs() const { return logs_; }
  void add(LogId log) {
    indexes_.emplace(log.value, static_cast<uint16_t>(logs_.size()));
    logs_.push_back(log);
  }

  // The number of log, a new one if need be; nullopt when the dictionary is full (the row then takes the general form,
  // which names logs in full).
  [[gnu::always_inline]] std::optional<uint16_t> index_of(LogId log) {
    // The last one asked for is nearly always the next one, too: log R.
    if ((last_ < logs_.size() && logs_[last_] == log) || select(log)) return last_;
    return std::nullopt;
  }

  // A start replays no record of the writers that log R retired at or before this index, so collections need not
  // remember having been touched by them. Not stored.
  uint64_t replay_floor() const { return replay_floor_; }
  void set_replay_floor(uint64_t index) { replay_floor_ = index; }
  // Gives a number to every log that a new collection has to name. False if the dictionary is full.
  bool index_all(const Clock& applied) {
    const Clock named = applied.without_retired(replay_floor_);
    return std::all_of(named.begin(), named.end(), [this](const Dot& last) { return index_of(last.log).has_value(); });
  }

 private:
  // Sets last_ to the log's number. Returns false if the dictionary is full.
  [[gnu::noinline]] bool select(LogId log) {
    if (logs_.size() < kLimit && !indexes_.contains(log.value)) add(log);
    const auto found = indexes_.find(log.value);
    if (found != indexes_.end()) last_ = found->second;
    return found != indexes_.end();
  }

  std::vector<LogId> logs_;
  absl::flat_hash_map<uint64_t, uint16_t> indexes_;
  uint16_t last_ = 0;
  uint64_t replay_floor_ = 0;
};

}  // namespace capstan::lmdb_store
