// The leader's side of settling (model, "Settling"): the context of the next record of log R, the keys that unsettled
// records touched, and when to propose a record that only settles. A state machine without I/O.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>

#include "quorum/model/retired_writers.h"
#include "quorum/writers/unsettled_keys.h"

namespace capstan {

class Settler {
 public:
  // log: the shard's log R. applied: the replica's applied clock, which outlives the settler.
  Settler(LogId log, const Clock& applied) : log_(log), applied_(applied) {}

  const UnsettledKeys& unsettled() const { return unsettled_; }
  void set_memory(uint64_t bytes) { unsettled_.set_memory(bytes); }
  void set_backlog(bool is_backlog) { unsettled_.set_backlog(is_backlog); }
  // The least context of the record at that index, which follows the log's last one.
  Clock context_for(uint64_t index) const {
    Clock context = context_;
    context.set(log_, index - 1);
    return context;
  }

  // The leader has joined a writer's record.
  void joined(const Record& record) { unsettled_.add(record); }
  // The log's last entry, which is at that index or will be, has this context.
  void proposed(const Clock& context, uint64_t index);
  void committed(uint64_t index) { unsettled_.committed(index); }
  // The record at that index retired a writer. Entries behind it that this leader has inherited need not have named it.
  void retired(const RetiredWriters& writers, uint64_t index) { writers.complete(context_, index); }
  void leadership_lost() { unsettled_.clear(); }

  // --- on a follower, which reports the records that it joins between these two calls
  void begin_following() { unsettled_.add_all_keys(); }
  void end_following() { unsettled_.clear(); }
  // The entries up to `index`, which is applied, have settled all that the clock covers.
  void settled(const Clock& clock, uint64_t index);

  // Settles what no STRONG command has asked for. Every 100 ms it offers `try_settle` the writers' part of the clock
  // that was applied one interval earlier, until that returns true: it has proposed a record that covers the clock.
  void tick(int64_t now_ms, absl::FunctionRef<bool(const Clock&)> try_settle);

 private:
  const LogId log_;
  const Clock& applied_;
  UnsettledKeys unsettled_;
  Clock context_;      // of the last entry of the log, while it leads
  Clock old_applied_;  // of the writers' logs, when unsettled_ was aged last
  int64_t next_tick_ms_ = 0;
};

}  // namespace capstan
