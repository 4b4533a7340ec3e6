// A keyspace's clocks and the other state that flushes write to the table `meta`: the current values, and the values
// that LMDB holds.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <utility>

#include "lmdb-store/keyspace/flush.h"
#include "lmdb-store/rows/log_dictionary.h"
#include "lmdb-store/rows/lost_keys.h"
#include "quorum/model/clock.h"
#include "quorum/model/retired_writers.h"

namespace capstan::lmdb_store {

class Metadata {
 public:
  // `logs` and `lost` are stored with the rest.
  Metadata(const StoredState& stored, LogDictionary& logs, const LostKeys& lost);

  // --- applied records
  const Clock& applied() const { return applied_; }
  Hlc last_stamp() const { return last_stamp_; }
  void note_applied(const Dot& dot, Hlc stamp) {
    applied_.set(dot.log, dot.number);
    last_stamp_ = std::max(last_stamp_, stamp);
  }
  // Makes the clocks share the entries of retired writers (clock.h). Their values stay the same.
  void compact_clocks(const RetiredWriters& retired) {
    if (retired.empty()) return;
    for (Clock* const clock : {&applied_, &flushed_, &newest_}) retired.complete(*clock);
    logs_.set_replay_floor((rebuilding() ? applied_ : flushed_).agreed());
  }

  // --- rows ahead of the clock (flush.h)
  // Covers every record in the rows that LMDB held when it was opened.
  const Clock& newest() const { return newest_; }
  // Whether rows contain records that are not applied. After recovery, this means that the journal has lost them.
  bool has_newer_rows() const { return !applied_.covers(newest_); }
  // The one log in which those rows were ahead of the clock; none if there are several.
  LogId log_ahead() const { return log_ahead_; }
  // Counts the missing records as applied, so that new contexts cover the versions in the rows.
  void accept_newer_rows();
  // Whether that acceptance is not flushed yet. Until it is, recovery could not replay later records.
  bool has_unflushed_gap() const { return accepted_newer_rows_ && !flushed_.covers(newest_); }

  // --- values that the next flush round stores for the owner
  const AgreedLog& agreed_log() const { return agreed_; }
  void set_agreed_log(AgreedLog log) { agreed_ = std::move(log); }
  const std::string& group_state() const { return group_; }
  void set_group_state(std::string state) { group_ = std::move(state); }

  // A number for the chunks or pages of a new value.
  uint64_t new_generation() { return next_generation_++; }

  // --- rebuilds; Rebuilder starts and ends them
  // True while the keys match no clock: a rebuild is under way, or a crash came before its end was flushed.
  bool rebuilding() const { return rebuild_ == Rebuild::kUnderWay; }
  // The clock that the next flush round stores. During a rebuild it is the one from before.
  const Clock& clock_to_store() const { return rebuilding() ? before_rebuild_ : applied_; }
  void begin_rebuild(const Clock& applied);
  void end_rebuild(Hlc newest_stamp);

  // --- flushes
  // LMDB contains all records of this clock, and all of the shard's records below this journal position.
  const Clock& flushed() const { return flushed_; }
  Position flushed_position() const { return stored_.position; }
  // What the table `meta` holds, or may hold after a failed job.
  const StoredState& stored() const { return stored_; }
  bool needs_flush() const {
    return clock_to_store() != flushed_ || agreed_ != stored_.agreed || group_ != stored_.group ||
           rebuild_ == Rebuild::kEnded || lost_ != stored_.lost;
  }
  // The state for a flush round that begins now.
  StoredState round_state(Position position) const;
  // The state for a job of that round: it adds the logs, generations and records that the job's rows may refer to.
  StoredState job_state(StoredState round) const;
  // Precondition: job.done().
  void note_flushed(const FlushJob& job);
  // A salvage has stored these losses.
  void note_salvaged(const LostKeys& lost) { stored_.lost.merge(lost); }

 private:
  void set_newest(const Clock& newest, Hlc stamp);

  LogDictionary& logs_;
  const LostKeys& lost_;
  Clock applied_;
  Hlc last_stamp_;
  Clock before_rebuild_;
  Clock flushed_;  // stored_.applied, but compacted
  Clock newest_;
  Hlc newest_stamp_;
  LogId log_ahead_;
  bool accepted_newer_rows_ = false;
  Rebuild rebuild_;
  AgreedLog agreed_;
  std::string group_;
  uint64_t next_generation_;
  StoredState stored_;
};

}  // namespace capstan::lmdb_store
