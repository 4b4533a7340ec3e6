// Dots and vector clocks (model, "Words"; the node-wide dotted clock of DottedDB, SRDS 2017, generalised to several
// logs of one shard). Pure values; no thread, no I/O.
#pragma once

#include <absl/container/inlined_vector.h>

#include <compare>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <iterator>
#include <memory>
#include <utility>

#include "base/bytes.h"
#include "base/ids.h"

namespace capstan {

// Names one record of one shard, for ever: (log, number). Numbers count from 1; number 0 names none.
struct Dot {
  LogId log;
  uint64_t number = 0;
  auto operator<=>(const Dot&) const = default;
};

class RetirementTable;

// log → number, meaning "everything up to there". Sorted by log; entries of number 0 are never kept, so equal clocks
// are equal bytes. Most clocks have one to four entries: they need no allocation.
//
// The entries of retired writers never change, so clocks share them as a prefix of a RetirementTable
// (RetiredWriters::complete). Copying, comparing and merging then cost nothing per retired writer. Iteration and
// encode() still give every entry.
class Clock {
 public:
  // Merges the clock's own entries with the shared ones, in the order of logs.
  class Iterator {
   public:
    using iterator_category = std::forward_iterator_tag;
    using value_type = Dot;
    using difference_type = std::ptrdiff_t;
    using pointer = const Dot*;
    using reference = const Dot&;

    Iterator() = default;
    explicit Iterator(const Clock& clock) : clock_(&clock) { ++*this; }
    const Dot& operator*() const { return *current_; }
    const Dot* operator->() const { return current_; }
    Iterator& operator++();
    Iterator operator++(int) {
      const Iterator before = *this;
      ++*this;
      return before;
    }
    bool operator==(const Iterator& other) const { return current_ == other.current_; }
    difference_type operator-(const Iterator& earlier) const { return std::distance(earlier, *this); }

   private:
    const Clock* clock_ = nullptr;
    const Dot* current_ = nullptr;
    size_t own_ = 0;
    size_t shared_ = 0;
  };

  Clock() = default;
  Clock(std::initializer_list<Dot> dots);
  Clock(const Clock&) = default;
  Clock& operator=(const Clock&) = default;
  Clock(Clock&& other) noexcept
      : entries_(std::move(other.entries_)),
        table_(std::move(other.table_)),
        retired_(std::exchange(other.retired_, 0)) {}
  Clock& operator=(Clock&& other) noexcept {
    entries_ = std::move(other.entries_);
    table_ = std::move(other.table_);
    retired_ = std::exchange(other.retired_, 0);
    return *this;
  }
  ~Clock() = default;

  // 0 for a log it does not name.
  uint64_t operator[](LogId log) const {
    if (entries_.size() > kLinearSearch) return search(log);
    for (const Dot& entry : entries_) {
      if (entry.log == log) return entry.number;
    }
    return retired_ == 0 ? 0 : search(log);
  }
  // The number of log R; 0 if it names none.
  uint64_t agreed() const { return !entries_.empty() && entries_.back().log.agreed() ? entries_.back().number : 0; }
  bool names_only_agreed() const { return retired_ == 0 && entries_.size() == 1 && agreed() != 0; }
  bool covers(Dot dot) const { return (*this)[dot.log] >= dot.number; }
  // Every entry of other is covered: other ≤ this.
  bool covers(const Clock& other) const;
  // Sets log to number, also backwards; number 0 removes it.
  void set(LogId log, uint64_t number);
  // Entry by entry the later of both.
  void merge(const Clock& other);
  // Entry by entry the earlier of both (what one of them does not name, goes).
  void intersect(const Clock& other);
  // The entries that other does not cover.
  Clock ahead_of(const Clock& other) const;
  bool empty() const { return entries_.empty() && (retired_ == 0 || begin() == end()); }
  size_t size() const { return retired_ == 0 ? entries_.size() : static_cast<size_t>(end() - begin()); }
  void clear() {
    entries_.erase(entries_.begin(), entries_.end());  // keeps the memory
    retired_ = 0;
  }

  Iterator begin() const { return Iterator(*this); }
  Iterator end() const { return {}; }
  bool operator==(const Clock& other) const;

  // Sets the first `count` writers of the table to their ends, as shared entries.
  void include_retired(const std::shared_ptr<const RetirementTable>& table, size_t count);
  // The index in log R that retired this writer, if its entry is a shared one; else 0.
  uint64_t retired_at(LogId log) const;
  // Without the shared entries of writers that were retired at or before that index of log R.
  Clock without_retired(uint64_t index = UINT64_MAX) const;

  void encode(Encoder& out) const;
  // Malformed input (unsorted, zero numbers) fails the decoder.
  static Clock decode(Decoder& in);
  // The same into a clock that is reused, so that it allocates nothing.
  void decode_from(Decoder& in);

 private:
  static constexpr size_t kLinearSearch = 8;

  uint64_t search(LogId log) const;
  // How many shared entries are known to be the same in both.
  size_t common_retired(const RetirementTable* table, size_t count) const;
  size_t common_retired(const Clock& other) const { return common_retired(other.table_.get(), other.retired_); }
  // Turns all shared entries but the first `count` into own ones.
  void unshare(size_t count);
  // Whether the predicate holds for all entries but the first `skipped` shared ones.
  template <typename Predicate>
  bool all_entries(size_t skipped, Predicate predicate) const;

  absl::InlinedVector<Dot, 4> entries_;  // of logs that are not among the shared ones
  std::shared_ptr<const RetirementTable> table_;
  size_t retired_ = 0;  // the number of shared entries
};

}  // namespace capstan
