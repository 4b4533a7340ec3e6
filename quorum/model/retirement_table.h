// The retired writers of a shard, in the order in which log R retired them. Immutable, so that clocks on any thread can
// share it (clock.h). A writer's rank is its position in that order.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <cstdint>
#include <numeric>
#include <utility>
#include <vector>

#include "base/hash.h"
#include "quorum/model/clock.h"

namespace capstan {

struct Retirement {
  uint64_t index = 0;  // of the record of log R that retired the writer
  Dot end;             // the writer's last record; number 0 if it has none
  auto operator<=>(const Retirement&) const = default;
};

class RetirementTable {
 public:
  explicit RetirementTable(std::vector<Retirement> rows) : rows_(std::move(rows)), ranks_by_log_(rows_.size()) {
    std::sort(rows_.begin(), rows_.end());
    ranks_.reserve(rows_.size());
    for (const Retirement& row : rows_) {
      ranks_.emplace(row.end.log.value, ranks_.size());
      fingerprints_.push_back(mix64(mix64(fingerprints_.back(), row.index), mix64(row.end.log.value, row.end.number)));
    }
    std::iota(ranks_by_log_.begin(), ranks_by_log_.end(), 0);
    std::sort(ranks_by_log_.begin(), ranks_by_log_.end(),
              [this](size_t a, size_t b) { return rows_[a].end.log < rows_[b].end.log; });
  }

  const std::vector<Retirement>& rows() const { return rows_; }
  const std::vector<size_t>& ranks_by_log() const { return ranks_by_log_; }
  // SIZE_MAX if the log is not retired.
  size_t rank(LogId log) const {
    const auto found = ranks_.find(log.value);
    return found == ranks_.end() ? SIZE_MAX : found->second;
  }
  // The number of writers that log R had retired at that index.
  size_t count_at(uint64_t index) const {
    if (rows_.empty() || rows_.back().index <= index) return rows_.size();
    const auto later =
        std::partition_point(rows_.begin(), rows_.end(), [index](const Retirement& row) { return row.index <= index; });
    return static_cast<size_t>(later - rows_.begin());
  }
  // A hash of the first `count` rows: tells in constant time that two tables begin alike.
  uint64_t fingerprint(size_t count) const { return fingerprints_[count]; }

 private:
  std::vector<Retirement> rows_;
  std::vector<size_t> ranks_by_log_;
  std::vector<uint64_t> fingerprints_{0};
  absl::flat_hash_map<uint64_t, size_t> ranks_;
};

}  // namespace capstan
