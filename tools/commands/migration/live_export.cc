#include "tools/commands/migration/live_export.h"

#include <iostream>
#include <thread>

#include "base/clock.h"
#include "tools/backup/catalog.h"
#include "tools/backup/interrupt.h"
#include "tools/commands/migration/export_ending.h"
#include "tools/commands/migration/export_guard.h"
#include "tools/commands/migration/tool_control.h"
#include "tools/commands/migration/weak_writes.h"
#include "tools/export/batch_translation.h"
#include "tools/export/export_reader.h"
#include "tools/export/target_size.h"
#include "tools/export/target_status.h"

namespace capstan::tools {
namespace {

using ExportPhase = ExportPosition::Phase;

// Whether a new connection may succeed.
bool is_transient_at_target(const ReplyError& error) {
  return error.is_transient() || error.is(ErrorKind::kReadOnly, ErrorKind::kDiskFull, ErrorKind::kNoScript,
                                          ErrorKind::kSuperseded, ErrorKind::kDisturbed);
}

class LiveExport {
 public:
  LiveExport(const GlobalOptions& options, const LiveExportOptions& arguments, ToolControl& control)
      : options_(options),
        arguments_(arguments),
        control_(control),
        source_(options.server, arguments.source),
        target_(std::in_place, arguments.target) {}

  Report run() try {
    check_both_sides();
    source_.connection.on_failure([this](const std::string& error, bool first) { wait("source", error, first); });
    const bool resumes = can_resume();
    if (!resumes || arguments_.dry_run) check_content();
    if (arguments_.dry_run) return report("The target can take the data.\n");
    resumes ? resume() : start();
    while (!attempt()) {
    }
    return end();
  } catch (const std::runtime_error& error) {
    const std::string problem =
        error.what() + (is_fenced_ ? std::string(". The source may refuse writes; ") + kLiftSourceFence : "");
    std::cerr << "capstan-admin: " << printable(problem) << '\n';
    Report failed = report("");
    failed.ok = false;
    failed.fields["error"] = problem;
    return failed;
  }

 private:
  // --- checks, which change nothing

  void check_both_sides() {
    source_.require_no_import();
    if (target_->features().is_capstan)
      source_.require_other_cluster(arguments_.target, !target_->position() && target_->has_data());
    check_target();
    read_rules();
    source_.require_all_nodes();
    if (arguments_.fence) source_.check_fence();
  }

  TargetStatus check_target() {
    TargetStatus status = TargetStatus::read(target_->server());
    status.require_no_eviction();
    position_.replicas = std::max<uint64_t>(position_.replicas, status.replica_offsets.size());
    return status;
  }

  void read_rules() {
    siblings_ = SiblingChoice(source_.connection.call_for_json({"CONFIG", "GET", "resolve"}).at(1).get<std::string>());
  }

  void require_same_rules(const ExportPosition& position) const {
    if (position.rules && position.rules != siblings_.fingerprint())
      throw NeedsNewCopy("the source's resolve rules have changed, and the target has values that the old ones chose");
  }

  // A supervisor repeats --replace, so that option discards an earlier export only if it cannot continue.
  bool can_resume() try {
    const std::optional<ExportPosition>& stored = target_->position();
    if (!stored) {
      if (arguments_.replace || !arguments_.dry_run) guard_.require_replaceable(*target_);
      return false;
    }
    if (stored->phase == ExportPhase::kFinishing && arguments_.force) throw NeedsNewCopy("a cut-over was interrupted");
    if (stored->phase == ExportPhase::kFinishing)
      throw std::runtime_error("a cut-over to the target was interrupted; complete it with " + guard_.finish_command());
    ExportPosition trial = *stored;
    const ChangeBatch batch = guard_.read_next_batch(*target_, trial);
    guard_.require_intact(*target_, *stored);
    require_same_rules(trial);
    if (trial.has_skipped && !arguments_.skip_unsupported)
      throw NeedsNewCopy("an earlier run has left out content, so continuing needs --skip-unsupported");
    UnsupportedContent ignored;
    translate_batch(batch, *target_, siblings_, trial, ignored);
    return true;
  } catch (const NeedsNewCopy& reason) {
    if (!arguments_.replace) throw;
    guard_.require_replaceable(*target_);
    log_feed_event("cannot continue, because " + reason.cause);
    return false;
  }

  void check_content() {
    ProgressBar bar(!options_.json);
    TargetSize size(target_->features().packs_sets);
    scan_source(source_.client, arguments_.read, [&](const ChangeBatch& batch, ExportPosition position) {
      translate_batch(batch, *target_, siblings_, position, unsupported_);
      size.add(batch);
      control_.throw_if_aborted();
      if (is_second_over()) {
        bar.show(0, "checking the keys");
        check_target();  // also keeps the connection open
      }
      return true;
    });
    require_support("Nothing was exported");
    check_target().require_room(size.bytes());
  }

  void require_support(const std::string& outcome) const {
    if (arguments_.skip_unsupported || unsupported_.findings().kinds.empty()) return;
    throw std::runtime_error("the target cannot take some content. " + outcome +
                             ". Use --skip-unsupported to export the rest");
  }

  // --- starting and reconnecting

  // The checks are repeated, because reading all keys may have taken long.
  void start() {
    source_.require_no_import();
    if (!target_->position()) guard_.require_replaceable(*target_);
    begin_copy();
  }

  void begin_copy() {
    if (target_->position()) source_.cancel_subscription(target_->position()->subscriber);
    position_ = subscribe_export(source_.client, arguments_.target.address(), arguments_.read);
    position_.replaced = arguments_.replace;
    subscription_.emplace(source_.client, position_.subscriber, kExportLeaseMs, arguments_.read);
    changed_.reset();
    keys_ = 0;
    try {
      const std::string run_id = check_target().run_id;
      target_->begin(position_, target_->position() || (arguments_.replace && target_->has_data()));
      arguments_.follow ? source_.note_following(name_, run_id) : source_.remove_note(name_);
    } catch (const ReplyError& error) {
      if (!error.is(ErrorKind::kSuperseded)) subscription_->try_cancel();
      throw;
    }
  }

  // The counters of a restarted target do not show whether others wrote before the restart.
  void copy_again_after_restart() {
    ExportPosition trial = *target_->position();
    try {
      guard_.read_next_batch(*target_, trial);
    } catch (const NeedsNewCopy& reason) {
      log_feed_event(reason.cause);
    }
    log_feed_event("the target has restarted or failed over; copying all keys again");
    source_.require_no_import();
    begin_copy();
  }

  // The commit fences off earlier connections, and fails if a batch of theirs came first.
  void resume() {
    constexpr int kAttempts = 20;
    for (int attempt = 1;; ++attempt) try {
        if (!target_->position()) throw std::runtime_error("another process has finished the export");
        position_ = *target_->position();
        guard_.require_intact(*target_, position_);
        if (target_->disturbance() == Disturbance::kRestart) return copy_again_after_restart();
        position_.replaced |= arguments_.replace;
        target_->commit({}, position_);
        break;
      } catch (const ReplyError& error) {
        if (!error.is(ErrorKind::kSuperseded, ErrorKind::kDisturbed) || attempt == kAttempts) throw;
        target_.emplace(arguments_.target);
      }
    subscription_.emplace(source_.client, position_.subscriber, kExportLeaseMs, arguments_.read);
    if (arguments_.follow) source_.note_following(position_.subscriber, check_target().run_id);
    if (position_.phase == ExportPhase::kPrepared && !changed_) changed_.emplace();
    log_feed_event("continuing from the target's state of " + backup::time_text(position_.time_ms));
  }

  // Redis closes the connection of a client that sends too much at once.
  void require_progress() {
    constexpr int kMostAttempts = 10;
    const std::string position = to_bytes(position_);
    attempts_ = std::exchange(resumed_at_, position) == position ? attempts_ + 1 : 0;
    if (attempts_ == kMostAttempts)
      throw std::runtime_error(
          "the target keeps dropping the next batch; check its log and its client-query-buffer-limit");
  }

  // Returns false if only the reply to the last step of the cut-over was lost.
  bool reconnect() {
    target_.emplace(arguments_.target);
    const bool has_restarted = check_target().run_id != run_id_;
    if (const std::optional<ExportPosition>& stored = target_->position()) {
      if (!target_->is_own() && (!has_restarted || stored->phase == ExportPhase::kFinishing))
        throw std::runtime_error("another process has taken over the target");
      resume();
      require_progress();
    } else if (position_.phase == ExportPhase::kFinishing && !has_restarted) {
      return false;
    } else if (has_restarted && !target_->has_data()) {
      log_feed_event("the target has restarted without its data; copying all keys again");
      start();
    } else {
      throw std::runtime_error("the target no longer has the export's state: it was finished, flushed or replaced");
    }
    return true;
  }

  // Returns whether the target has all data, and no state of the export.
  bool attempt() {
    std::string failure;
    try {
      if (!target_ && !reconnect()) {
        if (!final_count_) throw std::runtime_error("cannot tell whether the cut-over was completed; run compare");
        return true;
      }
      run_id_ = check_target().run_id;
      if (position_.phase != ExportPhase::kFinishing) {
        await_free_memory(target_->server());
        follow();
        check_cut_over();
      }
      control_.forbid_abort();
      position_.phase = ExportPhase::kFinishing;
      target_->restore(position_, false);
      final_count_ = target_->count_after_end();
      target_->end(false);
      return true;
    } catch (const ConnectionError& error) {
      failure = error.what();
    } catch (const ReplyError& error) {
      failure = error.what();
      if (error.is(ErrorKind::kOutOfMemory))
        throw std::runtime_error("the target is full; raise its maxmemory, and repeat the export");
      if (error.is(ErrorKind::kIncomplete))
        throw NeedsNewCopy("a write to the target has failed:" + failure.substr(failure.find(' ')));
      if (error.is(ErrorKind::kNoReplicas)) failure += " If an import has fenced the target, its user needs CONFIG";
      if (!is_transient_at_target(error)) throw;
    }
    target_.reset();
    wait("target", failure, !std::exchange(waits_for_target_, true));
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
    return false;
  }

  // Only an export that follows waits without a limit.
  void wait(const char* side, const std::string& error, bool first) {
    control_.throw_if_aborted();
    wait_forever(side)(error, first);
    if (!has_timed_out(first)) return;
    throw std::runtime_error(std::string("the ") + side + " is unavailable: " + error +
                             ". Repeat the export, or keep the target's state with " + guard_.finish_command());
  }

  void wait_for_weak_writes(const std::string& obstacle, bool first) {
    if (first) log_feed_event("waiting, because " + obstacle);
    if (!has_timed_out(first)) return;
    throw std::runtime_error(obstacle +
                             ". The target may lack EVENTUAL and LOCAL writes, and is not ready for clients. "
                             "Repeat the export when all nodes are up, or accept that with " +
                             guard_.finish_command());
  }

  bool has_timed_out(bool first) {
    if (first || !should_end()) waiting_since_ms_ = monotonic_ms();
    return monotonic_ms() - waiting_since_ms_ >= int64_t{options_.server.timeout_s} * 1000;
  }

  // --- copying and following

  bool should_end() const { return !arguments_.follow || backup::cut_over_requested; }

  bool is_second_over() {
    if (monotonic_ms() < next_second_ms_) return false;
    next_second_ms_ = monotonic_ms() + 1000;
    return true;
  }

  void follow() {
    reached_ms_ = position_.time_ms;
    const backup::SnapshotPosition& copy = position_.copy;
    const bool is_at_start = copy.database == kFunctionDatabase && copy.scan == 0 && !copy.inside_key;
    has_old_functions_ = is_at_start && target_->features().functions;
    ExportReader reader(source_.client, arguments_.read, position_, changed_ ? &*changed_ : nullptr);
    ProgressBar bar(!options_.json);
    for (ChangeBatch batch;;) {
      control_.throw_if_aborted();
      const bool ends = should_end();
      // Bulk writes may overlap without end. The fence waits for those that have committed.
      if (ends && arguments_.fence && source_.fence_indexes().empty() && position_.is_following()) fence_source();
      const int64_t start_ms = monotonic_ms();
      const ExportPhase phase = position_.phase;
      const uint64_t keys = reader.copied_keys();
      reader.read(batch);
      keys_ += reader.copied_keys() - keys;
      const bool is_due = is_second_over();
      if (reader.can_commit(batch)) {
        if (!batch.empty() || is_due || position_.phase != phase || target_->has_queue()) commit(batch);
        if (phase != ExportPhase::kCopying) changes_ += batch.changes();
        batch = {};
        if (ends && has_all_writes(reader, start_ms)) return;
      }
      if (is_due) maintain(reader, bar);
      if (!reader.has_more()) std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
  }

  void commit(const ChangeBatch& batch) {
    TargetWrites writes = translate_batch(batch, *target_, siblings_, position_, unsupported_);
    if (std::exchange(has_old_functions_, false))
      writes.functions.insert(writes.functions.begin(), {"FUNCTION", "FLUSH"});
    require_support("The target has the changes before it");
    position_.has_skipped |= !unsupported_.findings().kinds.empty();
    const bool is_inside_bulk_write = position_.phase == ExportPhase::kFollowing && !position_.is_consistent();
    if (is_inside_bulk_write && target_->queue(writes, position_)) return;
    target_->commit(writes, position_);
    reached_ms_ = position_.time_ms;
    waits_for_target_ = false;
    if (position_.phase != ExportPhase::kFollowing) return;
    changed_.reset();
    if (!arguments_.follow || std::exchange(is_following_, true)) return;
    control_.allow_cut_over(arguments_.fence);
  }

  void fence_source() {
    source_.require_no_import();
    control_.forbid_abort();
    is_fenced_ = true;
    source_.fence();
    log_feed_event(std::string("the source now refuses writes; ") + kLiftSourceFence);
  }

  // Without --follow, the writers may go on, so the nodes are asked once and later writes are not awaited.
  bool has_all_writes(const ExportReader& reader, int64_t read_ms) {
    constexpr int64_t kIdleMs = 500;
    if (!position_.is_consistent() || (arguments_.fence && source_.fence_indexes().empty())) return false;
    if (arguments_.follow && (!reader.is_caught_up() || read_ms < reader.last_write_ms() + kIdleMs)) return false;
    if (arguments_.follow || !weak_writes_ || !weak_writes_->obstacle().empty() ||
        !weak_writes_->has_table(position_.table)) {
      weak_writes_.emplace(source_, position_.table);
      asked_ms_ = source_.client.read(0, {}).time_ms;
    }
    std::string obstacle = weak_writes_->obstacle();
    if (obstacle.empty() && !arguments_.follow && position_.time_ms <= asked_ms_) return false;
    if (obstacle.empty() && !weak_writes_->are_exported(position_))
      obstacle = "a node has weak writes that have not reached the leader";
    const bool first = !std::exchange(waits_for_weak_writes_, !obstacle.empty());
    if (waits_for_weak_writes_) wait_for_weak_writes(obstacle, first);
    return !waits_for_weak_writes_;
  }

  // These come before the first TTL is restored, so that the export can be repeated.
  void check_cut_over() {
    source_.require_no_import();
    require_no_conflicts();
    check_target();
    try {
      await_replicas(target_->server(), position_.replicas, options_.server.timeout_s);
    } catch (const ReplicasMissing& error) {
      throw std::runtime_error(error.what() +
                               std::string(". Otherwise repeat the export, or go on without them with ") +
                               guard_.finish_command() + " --force");
    }
  }

  void require_no_conflicts() {
    read_rules();
    require_same_rules(position_);
    if (!position_.had_conflicts) return;
    const std::vector<std::string> keys = target_->conflicted_keys();
    if (keys.empty()) return;
    throw std::runtime_error("the source answers CONFLICT for keys such as " + cell_text(keys) +
                             ". Resolve them and repeat the export, or keep their newest values with " +
                             guard_.finish_command());
  }

  void maintain(const ExportReader& reader, ProgressBar& bar) {
    renew_subscription(reader);
    target_->keep_alive();
    warn_of_failed_nodes();
    read_rules();
    require_same_rules(position_);
    ExportGuard::require_recent(check_target().time_ms, position_);
    if (position_.phase == ExportPhase::kCopying)
      return bar.show(reader.copy_fraction(), std::to_string(keys_) + " keys copied");
    const int64_t lag_ms = std::max<int64_t>(source_.client.read(0, {}).time_ms - reached_ms_, 0);
    bar.show(1, std::to_string(changes_) + " changes applied, " + std::to_string(lag_ms / 1000) + "." +
                    std::to_string(lag_ms % 1000 / 100) + " s behind" +
                    (backup::cut_over_requested ? "; cutting over once the source is idle" : ""));
  }

  // The operator should know this before stopping the applications.
  void warn_of_failed_nodes() {
    const std::vector<std::string> failed = source_.failed_nodes();
    if (std::exchange(failed_nodes_, failed) == failed || failed.empty()) return;
    log_feed_event("warning: without " + cell_text(failed) + ", the cut-over will fail and need " +
                   guard_.finish_command());
  }

  // The feeds of merged shards stay for a while, because a batch that has crossed the merge may still fail.
  void renew_subscription(const ExportReader& reader) try {
    const SlotTable table = source_.client.current_table();
    if (table.ranges() != position_.table.ranges() || std::exchange(epoch_, table.epoch()) != table.epoch())
      resharded_ms_ = monotonic_ms();
    const bool keeps_retired = monotonic_ms() - resharded_ms_ < backup::kExportMarginMs;
    std::vector<ShardId> shards = position_.table.ids();
    for (const ShardId shard : table.open_ids()) {
      if (keeps_retired && !table.contains(shard) && source_.client.is_retired(shard)) shards.push_back(shard);
    }
    subscription_->renew(reached_ms_, shards);
    if (!keeps_retired && reader.is_caught_up()) subscription_->release_retired();
  } catch (const backup::TableChanged&) {
    return;  // the next call has the new table
  }

  Report report(const std::string& outcome) const {
    const Json rows = findings_rows(unsupported_.findings(), "unsupported");
    return {true,
            {{"keys", keys_}, {"changes", changes_}, {"unsupported", rows}},
            table(rows, {"unsupported", "count", "first-keys"}) + outcome};
  }

  Report end() {
    subscription_->try_cancel();
    source_.note_cut_over(position_.subscriber, *final_count_);
    const Report ending = confirm_target(*target_, position_, final_count_, options_.server.timeout_s);
    source_.require_fence();
    Report result = report("Exported " + std::to_string(keys_) + " keys and " + std::to_string(changes_) +
                           " further changes. The target is ready for clients.\n" + ending.text);
    result.fields.update(ending.fields);
    result.fields["fenced"] = is_fenced_;
    if (is_fenced_) result.text += std::string("The source refuses writes; ") + kLiftSourceFence + ".\n";
    if (arguments_.follow && !is_fenced_) result.text += kUnfencedNote;
    if (target_->features().is_capstan) result.text += "A Capstan target does not show other writers; run compare.\n";
    return result;
  }

  const GlobalOptions& options_;
  const LiveExportOptions& arguments_;
  ToolControl& control_;
  const std::string name_ = export_name(arguments_.target);
  ExportSource source_;
  const ExportGuard guard_{arguments_, source_};
  std::optional<ExportTarget> target_;      // nullopt: disconnected
  std::string run_id_;                      // of the target
  std::optional<std::string> final_count_;  // the target's write count once the export's state is deleted
  std::optional<backup::Subscription> subscription_;
  SiblingChoice siblings_;
  UnsupportedContent unsupported_;
  ExportPosition position_;
  std::optional<ChangedKeys> changed_;
  std::optional<WeakWrites> weak_writes_;
  int64_t asked_ms_ = 0;    // for those, by the source's clock
  int64_t reached_ms_ = 0;  // the time of the last committed position
  std::vector<std::string> failed_nodes_;
  std::string resumed_at_;
  int attempts_ = 0;  // from that position
  uint64_t keys_ = 0;
  uint64_t changes_ = 0;
  SlotTable::Epoch epoch_ = SlotTable::kFirstEpoch;
  int64_t resharded_ms_ = 0;
  int64_t next_second_ms_ = 0;
  int64_t waiting_since_ms_ = 0;
  bool waits_for_target_ = false;
  bool waits_for_weak_writes_ = false;
  bool has_old_functions_ = false;  // the next batch is the first of a copy
  bool is_following_ = false;
  bool is_fenced_ = false;
};

}  // namespace

Report run_live_export(const GlobalOptions& options, const LiveExportOptions& arguments) {
  return ToolControl::run(arguments.tool_name(options), arguments.follow,
                          [&](ToolControl& control) { return LiveExport(options, arguments, control).run(); });
}

}  // namespace capstan::tools
