// The common parts of work that is spread over several loop iterations, so that no other client waits long for it.
// Such a command returns kAgain or kFetch, keeps its progress in Call::state, and is run again from its beginning.
//
//   long_read.h       a reply that lists a range of one collection
//   sliced_command.h  a result that is computed from several collections
//   keys/key_walk.h   KEYS and SCAN, which promise no snapshot and so need no SourceGuard
//   keys/slot_walk.h  the keys of one slot; it runs outside any command, and shares only the budget
#pragma once

#include <absl/functional/function_ref.h>

#include <algorithm>
#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "server/eval/evaluation.h"
#include "server/table/command.h"

namespace capstan {

// How many elements or keys a slice reads. That takes less than a millisecond, also where memory is slow.
inline constexpr uint64_t kSliceBudget = 2000;
// How many bytes a command may read and copy in one loop iteration, if it can work in slices.
inline constexpr uint64_t kMaxStepBytes = 8 << 20;

// Consecutive elements of a collection, from a rank upwards or downwards.
struct ElementRun {
  uint64_t rank = 0;
  uint64_t count = 0;
  bool backwards = false;

  // At most `limit` elements, after the first `skipped`. Precondition: skipped <= count.
  ElementRun part(uint64_t skipped, uint64_t limit) const {
    return {backwards ? rank - skipped : rank + skipped, std::min(limit, count - skipped), backwards};
  }
  // Precondition: count > 0.
  uint64_t lowest_rank() const { return backwards ? rank + 1 - count : rank; }
};
// Precondition: the collection has these elements.
void visit_run(Call& call, const KeyRef& key, const ElementRun& run, absl::FunctionRef<void(const Element&)> visit);

// False while a pending record changes the key. Slices of it are then slow, and its order may change between them.
bool is_ready_for_slices(Evaluation& evaluation, const KeyRef& key);

// Lets the read pool bring each slice into the page cache before the worker reads it.
class SliceReadAhead {
 public:
  // `request` asks for the next slice, and returns false if there is no need. Returns true if the command must return
  // kFetch. The run after that goes on without asking again.
  bool must_wait(absl::FunctionRef<bool()> request) { return requested_ = !requested_ && request(); }

 private:
  bool requested_ = false;
};

// The same for a command of one slice, which has no other state. `plan` returns what to fetch.
bool must_fetch_first(Call& call, absl::FunctionRef<lmdb_store::WantedRows()> plan);

// Makes all slices of a command read the same state of its source keys. Local writes to them wait for a shared lock.
// If a source changes all the same (by another node's write, or by expiry), the work starts again, and the third
// attempt is done in one run.
class SourceGuard {
 public:
  // Returns false, and releases all its locks, if the command has to wait for a writer.
  bool lock(Evaluation& evaluation, const KeyRef& key);

  // Takes the digest of the sources in this run. Returns true if an attempt begins: in the first run, and after a
  // change. The command then discards its progress.
  bool begins_attempt(uint64_t digest);
  // False: the attempt must finish in this run.
  bool may_pause() const { return attempts_ <= kSlicedAttempts; }

  // A STRONG read resolves the conflicts that it meets, but only its last run makes a record. So pause() takes the
  // fixes of this run out of the evaluation, and finish() puts those of all runs back.
  void pause(Evaluation& evaluation);
  void finish(Evaluation& evaluation);
  void discard_fixes() { fixes_.clear(); }

 private:
  static constexpr unsigned kSlicedAttempts = 2;

  std::vector<std::unique_ptr<Lock>> locks_;
  std::optional<uint64_t> digest_;
  unsigned attempts_ = 0;
  ConflictResolver::Fixes fixes_;
};

}  // namespace capstan
