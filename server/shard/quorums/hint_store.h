// The hints of one shard on a fallback node, in an LMDB environment of their own that is created with the first hint
// (FORMAT.md, "Hints"). Only the hints of the current loop iteration are in memory. Belongs to the shard's worker.
// A damaged hint is dropped, as if this node had lost its disk.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/result.h"
#include "lmdb-store/backend/store.h"
#include "quorum/quorums/hint_messages.h"
#include "server/process/platform.h"

namespace capstan {

class HintStore {
 public:
  static Result<std::unique_ptr<HintStore>> open(Platform& platform, std::string directory);

  // The last durable record of each log.
  const Clock& ends() const { return totals_.ends; }
  uint64_t records() const { return totals_.records; }
  // Includes the hints that are not durable yet.
  uint64_t bytes() const { return totals_.bytes + staged_bytes_; }
  // Of the hints that are not durable yet.
  uint64_t memory_bytes() const { return staged_bytes_; }
  bool contains(LogId log) const;
  // The last commit failed, for example on a full disk.
  bool failing() const { return failing_; }

  // Records that are already stored are skipped.
  void stage(RecordRun run);
  // Makes the staged records durable, and deletes a bounded number of the hints that `obsolete` covers. After an error
  // the records stay staged.
  Result<> commit(const Clock& obsolete);
  // Returns consecutive durable records from `first` on, until they reach max_bytes.
  RecordRun read(Dot first, uint64_t max_bytes) const;

 private:
  struct Totals {
    Clock ends;
    uint64_t records = 0;
    uint64_t bytes = 0;
    void add(const Dot& dot, uint64_t size);
  };

  HintStore(Platform& platform, std::string directory) : platform_(platform), directory_(std::move(directory)) {}
  Result<> load();
  Result<> count();
  Result<> salvage();
  Result<> write_batch(const Clock& obsolete);
  static Result<> erase(lmdb_store::WriteBatch& batch, const Clock& obsolete, Totals& totals);

  Platform& platform_;
  const std::string directory_;
  std::unique_ptr<lmdb_store::Store> store_;  // nullptr: there has never been a hint
  Totals totals_;
  std::vector<RecordRun> staged_;
  uint64_t staged_bytes_ = 0;
  bool failing_ = false;
};

}  // namespace capstan
