#include "lmdb-store/keyspace/metadata.h"

#include "base/check.h"

namespace capstan::lmdb_store {

Metadata::Metadata(const StoredState& stored, LogDictionary& logs, const LostKeys& lost)
    : logs_(logs),
      lost_(lost),
      applied_(stored.applied),
      last_stamp_(stored.stamp),
      before_rebuild_(stored.applied),
      flushed_(stored.applied),
      rebuild_(stored.rebuild),
      agreed_(stored.agreed),
      group_(stored.group),
      next_generation_(stored.next_generation),
      stored_(stored) {
  set_newest(stored.newest, stored.newest_stamp);
}

void Metadata::set_newest(const Clock& newest, Hlc stamp) {
  newest_ = newest;
  newest_stamp_ = stamp;
  size_t logs_ahead = 0;
  for (const Dot& dot : newest_) {
    if (applied_.covers(dot)) continue;
    log_ahead_ = ++logs_ahead == 1 ? dot.log : LogId{};
  }
}

void Metadata::accept_newer_rows() {
  accepted_newer_rows_ = true;
  applied_.merge(newest_);
  last_stamp_ = std::max(last_stamp_, newest_stamp_);
}

void Metadata::begin_rebuild(const Clock& applied) {
  if (!rebuilding()) before_rebuild_ = applied_;
  applied_ = applied;
  set_newest({}, {});
  rebuild_ = Rebuild::kUnderWay;
}

void Metadata::end_rebuild(Hlc newest_stamp) {
  CHECK(rebuilding());
  rebuild_ = Rebuild::kEnded;
  last_stamp_ = std::max(last_stamp_, newest_stamp);  // new timestamps must exceed those in the rows
}

StoredState Metadata::round_state(Position position) const {
  return {.applied = clock_to_store(),
          .stamp = last_stamp_,
          .agreed = agreed_,
          .position = position,
          .group = group_,
          .rebuild = rebuild_};
}

StoredState Metadata::job_state(StoredState round) const {
  round.next_generation = next_generation_;
  round.lost = lost_;
  round.logs = logs_.logs();
  round.newest = newest_;  // rows from before the start may be ahead of the clock
  round.newest.merge(clock_to_store());
  round.newest_stamp = std::max(newest_stamp_, last_stamp_);
  return round;
}

void Metadata::note_flushed(const FlushJob& job) {
  if (job.last && job.result()) {
    stored_ = job.state;
    flushed_ = job.state.applied;
    if (job.state.rebuild == Rebuild::kEnded && !rebuilding()) rebuild_ = Rebuild::kNone;
    return;
  }
  // A job's first transaction writes these, so even a failed job may have stored them.
  stored_.next_generation = job.state.next_generation;
  stored_.logs = job.state.logs;
  stored_.newest = job.state.newest;
  stored_.newest_stamp = job.state.newest_stamp;
  if (job.state.rebuild != Rebuild::kNone) stored_.rebuild = Rebuild::kUnderWay;
  if (job.result()) stored_.lost = job.state.lost;
}

}  // namespace capstan::lmdb_store
