// The file `shards/history`: this directory's runs, and the furthest known progress of the other nodes' directories
// (cluster/membership/run_history.h). Belongs to worker 0.
#pragma once

#include <future>
#include <map>
#include <string>

#include "cluster/membership/run_history.h"
#include "lmdb-store/journal/journal_recovery.h"

namespace capstan {

class HistoryFile {
 public:
  explicit HistoryFile(std::string directory) : directory_(std::move(directory)) {}
  ~HistoryFile();
  HistoryFile(const HistoryFile&) = delete;

  // Reads the file, notes where the last run ended, and records the new one. `trusted`: no earlier run is checked.
  Result<> begin_run(const lmdb_store::JournalRecovery& recovery, bool trusted);
  const cluster::RunHistory& own() const { return own_; }
  // False if the disk was too full to record this run. No peer may hear of it then.
  bool run_is_recorded() const { return run_is_recorded_; }

  bool is_outdated(uint64_t disk, const cluster::RunHistory& history) const;
  void note_progress(uint64_t disk, const cluster::RunProgress& progress);
  // Saves changes on another thread. Returns false if the previous save is still running.
  bool save_in_background();

 private:
  Result<> load();
  std::string encode() const;

  const std::string directory_;
  cluster::RunHistory own_;
  uint32_t first_segment_ = 0;                       // of the journals of the last recorded run
  std::map<uint64_t, cluster::RunProgress> others_;  // by the identity of the disk
  bool run_is_recorded_ = false;
  bool changed_ = false;
  std::future<bool> saved_;
};

}  // namespace capstan
