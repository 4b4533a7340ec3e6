// Collects the applied records that follow another replica's clock, from the history files and from memory. A Raft
// entry comes right after the writers' records that it settles, so the receiver can apply and release all logs in step.
#pragma once

#include <memory>
#include <optional>

#include "server/replication/history/record_run.h"

namespace capstan {

class LogHistory;

class RecordCollector {
 public:
  RecordCollector(LogHistory& history, Clock from) : history_(history), batch_{std::move(from)} {}

  // Returns false while it waits for the disk; call it in each loop iteration. The batch ends before a gap.
  bool collect();
  const RecordBatch& batch() const { return batch_; }
  // Leaves the batch with only its clock.
  std::map<LogId, EncodedRun> take_runs() { return std::exchange(batch_.runs, {}); }
  bool has_read_files() const { return !files_.empty(); }

 private:
  std::optional<consensus::Entry> next_of(LogId log);
  bool add_next(LogId log);
  bool add_up_to(const Clock& clock);

  LogHistory& history_;
  RecordBatch batch_;
  uint64_t bytes_ = 0;
  bool waits_ = false;
  std::map<LogId, std::shared_ptr<const DecodedRun>> files_;  // the last one of each log
};

}  // namespace capstan
