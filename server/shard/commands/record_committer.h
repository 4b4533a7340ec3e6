// Turns the effects of an evaluation into a record in the log of its level. Commands, transactions and background work
// all take the same steps, one record at a time: begin(), changes through evaluation(), propose(), finish().
// Belongs to the shard's worker.
#pragma once

#include <absl/functional/function_ref.h>

#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "server/shard/commands/command_result.h"
#include "server/shard/commands/record_observers.h"
#include "server/shard/lock_gate.h"
#include "server/shard/shard_state.h"
#include "server/table/call.h"
#include "server/table/level.h"

namespace capstan {

inline constexpr std::string_view kDiskFullError =
    "MISCONF the disk is full: until there is space no key can change, or expire";

inline constexpr std::string_view kDiskReserveError =
    "MISCONF the disk is full but for disk-reserve: commands that add data are refused, and deleting works";

// The reply for an error of RecordCommitter::propose().
inline std::string_view proposal_error_reply(const Error& error) {
  return error.code == ErrorCode::kInvalid ? std::string_view(error.message) : kDiskFullError;
}

// A record between begin() and finish().
struct OpenRecord {
  ReplicationLog* log = nullptr;
  Level level = Level::kStrong;
  bool by_write = false;      // a read has an effect only if it expires a key or resolves a conflict
  bool from_feed = false;     // it may change the keys of a standby
  bool completes = false;     // a prepared branch or a committed bulk write, which nothing may refuse any more
  bool only_expires = false;  // it removes only keys and fields whose time is over
  bool proposed = false;
  bool ends_request = false;      // the request has replied, so the record carries its receipt
  bool is_shared = false;         // it joins the Raft entry of its group
  bool may_be_continued = false;  // the group's next command may be evaluated in the same write set
  uint8_t earlier_commands = 0;   // of the group, whose effects the write set has too

  bool continues() const { return earlier_commands != 0; }
};

class RecordCommitter {
 public:
  // The references outlive the object.
  RecordCommitter(ShardState& shard, Evaluation& evaluation, const backup::ChangeFeed& feed, LockGate& lock_gate,
                  RecordObservers& observers)
      : shard_(shard), feed_(feed), lock_gate_(lock_gate), observers_(observers), evaluation_(evaluation) {}

  // Call it before the first record. A single node has one log for all levels.
  void set_logs(std::shared_ptr<ReplicationLog> strong, std::shared_ptr<ReplicationLog> weak) {
    strong_log_ = std::move(strong);
    weak_log_ = std::move(weak);
  }
  Evaluation& evaluation() { return evaluation_; }
  LockGate& guard() { return lock_gate_; }
  // Precondition: the shard serves STRONG.
  const Clock& next_strong_context() { return strong_log_->next_context(); }

  // False if the disk is full. While it has space, an append that meets no prepared segment waits for one.
  bool has_room() const { return shard_.journal->room() >= kMinimalRoom || !shard_.journal->full(); }
  // Whether only the disk's reserve is left, and commands with these flags may add data. Those that only grow existing
  // data may use half of it.
  bool reserve_refuses(uint32_t flags) const {
    constexpr uint32_t kWritingScript = kScripting | kMayReplicate;
    if (!shard_.lacks_space()) return false;
    if ((flags & kDenyOom) != 0 || (flags & kWritingScript) == kWritingScript) return true;
    return (flags & kMayGrow) != 0 && !shard_.journal->space().allows(lmdb_store::DiskUse::kGrowth);
  }
  // The shard is a standby or is being restored, or is about to be. It takes no new writes but the change feed's.
  bool read_only() const { return feed_.read_only() || (is_closing_ && is_still_closing()); }
  // Makes read_only() true ahead of the record that changes the shard's role. That lasts while the returned state
  // exists, and then while the record is pending.
  std::unique_ptr<CommandState> begin_closing();
  // The applied role, which is the same on all replicas.
  bool is_primary() const { return !feed_.read_only(); }

  // Returns the receipts for the record that ends a request. If there are any, even an empty record is proposed.
  using ReceiptSource = absl::FunctionRef<std::string_view()>;
  // nullptr: the requests that are evaluated from now on need no receipt.
  void set_receipt_source(const ReceiptSource* source) { receipt_source_ = source; }

  // --- one record
  // Drops the effects and events of the previous evaluation.
  OpenRecord begin(Level level, int64_t now_ms, bool by_write);
  // Hands the effects to the log, if there are any. After an error nothing has taken effect, and the events are gone.
  // Errors: kFull; kInvalid if the record is too large for a message or for the disk, or if a key is damaged.
  Result<> propose(OpenRecord& record);
  // The outcome is kHeld if the reply has to wait for the completion, else kDone. Of a large record, only the head
  // remains afterwards.
  CommandResult finish(const OpenRecord& record);
  // Instead of propose() and finish().
  void discard();

  // --- groups (docs/internals/model.md)
  // Between these two calls, all commands are groupable and come from one connection.
  void begin_group();
  void end_group();
  // While keys are locked, a proposal may add effects to a record.
  bool shares_records() const { return shares_records_ && !lock_gate_.active(); }
  // As begin() at STRONG, but with the dot and timestamp of the shared record if that is open. begin() closes it.
  // Precondition of these five: shares_records().
  OpenRecord begin_shared(int64_t now_ms, bool by_write);
  // Returns true if the command should continue the write set of the previous one, which `may_continue` allows.
  // Otherwise it closes a shared record that has one of the command's keys.
  bool choose_write_set(const Call& call, bool may_continue);
  // In place of begin_shared(), after choose_write_set() has returned true.
  OpenRecord continue_shared(bool by_write);
  // Returns a copy that lives as long as the write set, which may outlive the request. The span itself is valid until
  // the next call.
  std::span<const std::string_view> keep_arguments(std::span<const std::string_view> arguments);
  // Call it after the evaluation. It sets record.is_shared if the command has effects, and they fit. It returns false
  // if they do not, and the shared record has taken their dot. Then close that record, and evaluate the command again.
  bool try_sharing(OpenRecord& record);
  void close_shared_record() {
    if (shares_records_ && shard_.member->shared().is_open()) shard_.member->append_shared(boot_ns());
  }

  // --- background work: expiry, eviction and bulk writes
  // Proposes and finishes the record. Returns false if it has no effect or was refused.
  bool commit_in_background(OpenRecord record);
  // The results of those records that have events to publish, oldest first.
  std::vector<CommandResult> take_background_results() { return std::exchange(background_results_, {}); }

  // --- replies
  // For a reply that reports the current state without a record, such as a timeout of BLPOP. At STRONG in a cluster it
  // has to wait until this node's leadership is confirmed and all pending records have committed.
  // With `saw_unsettled`, it also settles the weak writes.
  CommandResult confirm(Level level, bool saw_unsettled);
  ReplyFate fate(const Completion& completion) const;

 private:
  // A write must find this much room before it is evaluated. Larger records are checked when they are encoded.
  static constexpr uint64_t kMinimalRoom = uint64_t{64} << 10;

  // The write set of the shared record's last part.
  struct SharedWriteSet {
    uint8_t commands = 0;        // 0: no command may continue it
    int64_t now_ms = 0;          // of its commands
    uint64_t written_bytes = 0;  // of its MemoryMeter, before the running command
  };

  OpenRecord begin_at(Level level, int64_t now_ms, bool by_write, std::optional<Hlc> shared_timestamp);
  void await(CommandResult& result, const Completion& completion) const;
  bool is_still_closing() const;
  void free_effects();
  bool can_be_continued(const OpenRecord& record);

  ShardState& shard_;
  const backup::ChangeFeed& feed_;
  LockGate& lock_gate_;
  RecordObservers& observers_;
  Evaluation& evaluation_;
  std::shared_ptr<ReplicationLog> strong_log_;
  std::shared_ptr<ReplicationLog> weak_log_;
  const ReceiptSource* receipt_source_ = nullptr;
  std::vector<CommandResult> background_results_;
  bool shares_records_ = false;
  SharedWriteSet shared_write_set_;
  std::vector<std::string_view> kept_arguments_;
  mutable bool is_closing_ = false;
  const std::shared_ptr<const bool> closers_ = std::make_shared<bool>();  // shared with the states of begin_closing()
};

}  // namespace capstan
