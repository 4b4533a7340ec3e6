// Evaluates commands and transactions on a shard, and commits their effect as one record to the log of their level.
// shard.h documents the methods that Shard passes on. Belongs to the shard's worker.
#pragma once

#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "server/backup/change_feed.h"
#include "server/replication/replication_log.h"
#include "server/shard/bulk/bulk_guard.h"
#include "server/shard/change_notices.h"
#include "server/shard/eviction/key_catalog.h"
#include "server/shard/shard_state.h"
#include "server/table/command.h"
#include "server/table/level.h"

namespace capstan {

class CommandRunner {
 public:
  // `shard` outlives the runner.
  CommandRunner(ShardState& shard, lmdb_store::FileSystem& files, const std::string& directory)
      : shard_(shard), evaluation_(*shard.keyspace), feed_(*shard.keyspace, files, directory) {
    evaluation_.set_usage(catalog_);
  }
  // Call it before the first command. A single node has one log for all levels.
  void set_logs(std::shared_ptr<ReplicationLog> strong, std::shared_ptr<ReplicationLog> weak) {
    strong_log_ = std::move(strong);
    weak_log_ = std::move(weak);
  }
  Evaluation& evaluation() { return evaluation_; }
  backup::ChangeFeed& feed() { return feed_; }
  BulkGuard& bulk_guard() { return bulk_guard_; }
  KeyCatalog& catalog() { return catalog_; }
  ChangeNotices& notices() { return notices_; }
  // Passes on every record that was applied to the keyspace.
  void applied(const Record& record) {
    feed_.applied(record);
    catalog_.applied(record);
    if (notices_.active()) [[unlikely]]
      notices_.applied(record);
  }

  // --- commands
  Outcome run(const CommandSpec& spec, Call& call, Level level);
  Outcome run_at_once(const CommandSpec& spec, Call& call, Level level);
  Outcome confirm(Level level);
  std::optional<uint64_t> digest(const KeyRef& key, Level level, int64_t now_ms);
  // After Outcome::kFetch: the rows that must be read first.
  std::vector<lmdb_store::WantedRow> take_wanted_rows() { return std::exchange(wanted_, {}); }

  // --- transactions
  bool resident(const CommandSpec& spec, const Call& call, Level level);
  bool also_resident(const CommandSpec& spec, const Call& call, Level level);
  bool waits_for_reader(const CommandSpec& spec, const Call& call);
  Result<> begin_transaction(Level level, int64_t now_ms, bool writes);
  Outcome run_in_transaction(const CommandSpec& spec, Call& call);
  std::optional<Remembered> recall(const RequestId& id);
  void remember(const RequestId& request, const Remembered& result);
  Result<Outcome> end_transaction();
  void discard_transaction();

  // --- the steps of one record, for effects that no command makes
  // While the disk has space, an append that meets no prepared segment waits for one.
  bool room() const { return shard_.journal->room() >= kMinimalRoom || !shard_.journal->full(); }
  // `writes`: the evaluation may have an effect.
  void begin(Level level, int64_t now_ms, bool writes);
  // Commits the effects of the evaluation, if it has any.
  Result<> propose();
  // Returns kHeld if the reply has to wait for completion(), else kDone.
  Outcome finish() { return finish({evaluation_.saw_pending(), evaluation_.saw_unsettled()}); }
  const Completion& completion() const { return completion_; }
  ReplyFate fate(const Completion& of) const;
  // Whether an uncommitted Raft entry changes the key.
  bool pending(Database database, std::string_view name) const {
    return shard_.member && !shard_.member->pending().empty() &&
           shard_.member->pending().find(database, name) != nullptr;
  }

 private:
  // Room in the journal that a write must find before it is evaluated. Large values are checked when they are encoded.
  static constexpr uint64_t kMinimalRoom = uint64_t{64} << 10;

  Outcome run(const CommandSpec& spec, Call& call, Level level, bool at_once);
  Outcome run_scripting(const CommandSpec& spec, Call& call, Level level);
  Outcome run_special(const CommandSpec& spec, Call& call, Level level);
  Outcome run_guarded(const CommandSpec& spec, Call& call, Level level);
  Outcome stage_bulk_write(Call& call, Level level);
  Outcome finish(GroupMember::Saw saw);
  Outcome hold_until_synced();
  bool hands_over_for_damage(Level level);
  std::optional<Outcome> repeat(Call& call);
  void remember_refusal(const Call& call, Level level, std::string_view reply);
  bool may_write(const CommandSpec& spec) const { return (spec.flags & kWrite) == 0 || room(); }
  void count_lookups(const CommandSpec& spec, const Call& call);
  void note_reads(const CommandSpec& spec, const Call& call);
  void notify_misses(const CommandSpec& spec, const Call& call);
  void collect(const CommandSpec& spec, const Call& call, Level level);

  ShardState& shard_;
  Evaluation evaluation_;
  backup::ChangeFeed feed_;
  KeyCatalog catalog_{shard_};
  ChangeNotices notices_{shard_};
  std::shared_ptr<ReplicationLog> strong_log_;
  std::shared_ptr<ReplicationLog> weak_log_;
  std::vector<lmdb_store::WantedRow> wanted_;
  bool transaction_is_kept_ = false;
  // Of the last command.
  ReplicationLog* command_log_ = nullptr;
  bool wrote_ = false;
  bool is_write_ = false;
  bool from_feed_ = false;
  Completion completion_;
  BulkGuard bulk_guard_{shard_, evaluation_.locks()};
};

}  // namespace capstan
