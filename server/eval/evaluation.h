// A command's only access to a shard's data. Reads see the applied keyspace, a leader's pending records (at STRONG) and
// the write set. Writes go into the write set, where later commands of the same record see them (MULTI, scripts), and
// nobody else does before the record is proposed.
//
//   keys()  strings()  collections()  databases()  version_editor()      the operations that commands call
//                             |
//                KeyWriter -> KeyView -> ChangedKeys                     evaluation_state.h
//                             |
//       WriteSet  over  Dependencies (pending)  over  RowReader (applied)
//
// Belongs to the shard's worker.
#pragma once

#include <cstdint>
#include <string_view>
#include <vector>

#include "base/protocol_version.h"
#include "server/eval/collection_operations.h"
#include "server/eval/consumer_polls.h"
#include "server/eval/database_operations.h"
#include "server/eval/document_source.h"
#include "server/eval/held_reports.h"
#include "server/eval/key_operations.h"
#include "server/eval/key_usage.h"
#include "server/eval/lock_table.h"
#include "server/eval/string_operations.h"
#include "server/eval/version_editor.h"

namespace capstan {

class BulkStaging;

// What a transaction's branch does for the command that runs in it.
class BranchServices {
 public:
  // For a command that finds the names of keys while it runs. False: the key is in another shard, and the command
  // returns Outcome::kFetch to get a copy of it.
  virtual bool is_readable(const KeyRef& key) = 0;
  // Takes over a bulk write whose first chunk is in the write set.
  virtual void adopt(std::unique_ptr<BulkStaging> write) = 0;

 protected:
  ~BranchServices() = default;
};

class Evaluation {
 public:
  explicit Evaluation(lmdb_store::Keyspace& keyspace) : state_(keyspace) {}

  // --- for commands
  KeyOperations& keys() { return keys_; }
  StringOperations& strings() { return strings_; }
  CollectionOperations& collections() { return collections_; }
  DatabaseOperations& databases() { return databases_; }
  EvaluatedDocument document(const KeyRef& key) { return {state_, key}; }
  DatabaseNumbers& numbers() { return state_.numbers; }
  VersionEditor& version_editor() { return version_editor_; }
  ConflictResolver& conflicts() { return state_.conflicts; }
  Notifier& notifier() { return state_.notifier; }
  RandomDraws& random() { return state_.random; }
  LookupCounter& lookups() { return state_.view.lookups(); }
  LockTable& locks() { return locks_; }
  HeldReports& reports() { return reports_; }
  ConsumerPolls& consumer_polls() { return consumer_polls_; }
  MemoryMeter& memory() { return state_.writes.memory; }
  // Returns a copy that lives as long as the write set.
  std::string_view keep(std::string_view bytes) {
    memory().charge(bytes.size());
    return state_.writes.effects.keep(bytes);
  }
  // The time with which TTLs are compared. A TTL at or before it would not count (docs/internals/model.md, "Expiry"),
  // so a command removes the key instead of setting one.
  int64_t now_ms() const { return state_.writes.now_ms; }
  // The log that the record is for.
  LogId log() const { return state_.writes.dot().log; }
  // The record's timestamp, which is above those of the log's earlier records.
  Hlc timestamp() const { return state_.writes.effects.record().hlc; }
  // A command may write only the record kinds that this supports.
  const ActiveProtocol& active_protocol() const { return *active_protocol_; }
  // Whether the command runs on a node that cannot see the stored data (docs/reference/consistency.md, "Blind writes").
  bool is_blind() const { return blind_; }
  // nullptr if the keyspace does not belong to a shard.
  KeyUsage* usage() const { return usage_; }
  bool out_of_memory() const { return usage_ != nullptr && usage_->out_of_memory(); }

  // --- for the shard
  lmdb_store::Keyspace& keyspace() { return state_.keyspace; }
  RowReader& rows() { return state_.rows; }
  Dependencies& dependencies() { return state_.dependencies; }
  KeyView& view() { return state_.view; }
  void set_active_protocol(const ActiveProtocol& of_node) { active_protocol_ = &of_node; }
  void set_blind() { blind_ = true; }
  void set_usage(KeyUsage& of_shard) { usage_ = &of_shard; }

  // --- the write set (write_set.h)
  // Starts an empty one. `now_ms` is the later of the node's clock and the timestamp. `head` is what the record will
  // have if it has an effect. No other record may be proposed or applied until this one is, or is suspended or dropped.
  void begin(bool strong, int64_t now_ms, const RecordHead& head);
  Effects& effects() { return state_.writes.effects; }
  std::vector<Event>& events() { return state_.writes.events; }
  ExpiredCounts& expired() { return state_.writes.expired; }
  // Whether the record is a weak write in a cluster.
  bool is_weak() const { return !state_.writes.strong && state_.dependencies.replicated(); }
  // See WriteSet::before_expiry.
  void show_expired(std::optional<Hlc> before_expiry) {
    state_.writes.before_expiry = before_expiry;
    state_.view.invalidate();
  }
  bool saw_pending() const { return state_.writes.saw_pending; }
  bool saw_unsettled() const { return state_.writes.saw_unsettled; }
  Damage damage() const { return state_.writes.damage; }
  // Call it when lmdb_store::DamagedData has ended a command.
  void note_damage(Damage damage);
  // Call it when lmdb_store::ColdData has ended a command. The entries go to RowReader::missing().
  void abandon_command(lmdb_store::ColdData cold);

  // Takes back all effects and events, and frees what the commands have read. The record's head stays.
  void start_again();
  // Frees the memory of the last evaluation if that was large. Its record becomes invalid.
  void release_memory() {
    if (memory().was_checked()) [[unlikely]]
      free_buffers();
  }

  // Takes the write set out, between two commands, so that other records can be evaluated, proposed and applied.
  // Dropping the result rolls the writes back. It still borrows the commands' arguments, unless those came from keep()
  // or Effects::own_bytes() was called. Values that were read become invalid.
  WriteSet suspend();
  // In place of begin(): continues a suspended write set, whose writes are visible again.
  //
  // `dot` and `context` replace the old ones, and the write set's own versions move to the new dot. At STRONG the
  // context is extended again if the write set had seen unsettled weak writes, or changes a key that has some now. The
  // timestamp and now_ms() stay, so no key expires in the middle of a transaction.
  //
  // No record of log R may have changed a key that the write set read or changed, including by expiry, eviction or a
  // clear. Hold a shared lock on each key read and an exclusive lock on each key changed; for databases(), lock the
  // database.
  //
  // Locks cannot stop weak writes. The context covers one that has arrived meanwhile, so later reads see it, and the
  // write set's puts and removals overwrite it unless Record::evaluated says otherwise.
  void resume(WriteSet writes, Dot dot, const Clock& context);
  ChangedKeys& changes() { return state_.changes; }
  // Call it after taking effects back.
  void drop_caches();

  // --- transactions with locks
  // nullptr except while a transaction's branch runs a command.
  BranchServices* branch() const { return branch_; }
  void set_branch(BranchServices* services) { branch_ = services; }

 private:
  // Makes the other parts follow a new write set.
  void start();
  void free_buffers();

  EvaluationState state_;
  KeyOperations keys_{state_};
  StringOperations strings_{state_};
  CollectionOperations collections_{state_};
  DatabaseOperations databases_{state_};
  VersionEditor version_editor_{state_, strings_};
  LockTable locks_;
  HeldReports reports_;
  ConsumerPolls consumer_polls_;
  KeyUsage* usage_ = nullptr;
  BranchServices* branch_ = nullptr;
  const ActiveProtocol* active_protocol_ = &kStandaloneProtocol;
  bool blind_ = false;
};

}  // namespace capstan
