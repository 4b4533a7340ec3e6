// Evaluates commands into a branch's write set. While the object exists, the shard's evaluation belongs to the branch,
// nothing else may run on the shard, and missing rows are read on this thread. Belongs to the shard's worker.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "server/shard/transactions/branch_table.h"

namespace capstan {

struct CommandParts;

// Asks for the locks that the command needs on this shard, as far as its arguments tell. After kWait, ask again.
LockGrant lock_keys_of(const Call& call, ShardId shard, LockTable& table, LockOwner& owner, bool only_reads = false);
// Whether the branch has something that only its commit may make visible.
bool has_writes(const WriteSet& writes);

class OpenBranch final : private KeyGuard, public BranchServices {
 public:
  // Precondition: the shard serves STRONG, and the branch is in the state kOpen.
  OpenBranch(CommandParts& parts, Branch& branch);
  OpenBranch(const OpenBranch&) = delete;
  ~OpenBranch();

  Evaluation& evaluation() { return evaluation_; }
  Branch& branch() { return branch_; }
  // Takes the command's locks if that needs no waiting.
  bool try_lock(Call call);

  // Runs a command whose locks the branch holds. Its arguments must live as long as the write set. The outcomes:
  //   kDone   The reply is written.
  //   kFetch  The command needs missing_keys() as guests, and had no effect.
  //   kAgain  It has done one slice, and must run again before any other. It keeps its guests.
  //   kWait   It has met a lock on a key that its arguments do not name, or a limit of runs. The branch
  //           must be aborted.
  Outcome run(Call& call, std::span<const GuestKey> guests = {}, const std::optional<ExportedKey>& exports = {});
  std::vector<std::string> take_missing_keys() { return std::exchange(missing_keys_, {}); }

 private:
  void check(const KeyRef& key) override;
  bool is_readable(const KeyRef& key) override;
  void adopt(std::unique_ptr<BulkStaging> write) override { branch_.bulk_writes.add(std::move(write)); }
  bool prepares_keys(const Call& call);
  Outcome run_command(Call& call);
  void forget_paused_run(size_t first_event, const Effects::KeptMark& mark, ExpiredCounts expired);
  Outcome run_and_export(Call& call, const KeyRef& destination);
  bool is_foreign(const KeyRef& key) const;
  bool install_guests(const Call& call, std::span<const GuestKey> guests);
  void remove_foreign_keys(size_t first_event);
  bool lock_new_effects();

  CommandParts& parts_;
  Evaluation& evaluation_;
  Branch& branch_;
  // Of the command that runs.
  const Router* router_ = nullptr;
  std::vector<std::shared_ptr<ChangedCollection>> slow_to_free_;  // in case the command removes their keys
  std::vector<std::string> missing_keys_;
};

}  // namespace capstan
