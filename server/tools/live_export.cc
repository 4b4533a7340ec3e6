#include "server/tools/live_export.h"

#include <csignal>
#include <iostream>
#include <thread>

#include "base/clock.h"
#include "server/tools/backup/catalog.h"
#include "server/tools/export/batch_translation.h"
#include "server/tools/export/export_reader.h"
#include "server/tools/import/import_target.h"
#include "server/tools/weak_writes.h"

namespace capstan::tools {
namespace {

using ExportPhase = ExportPosition::Phase;

volatile std::sig_atomic_t export_must_end = 0;

void request_export_end(int) {
  export_must_end = 1;
  for (const int number : {SIGINT, SIGTERM}) std::signal(number, SIG_DFL);
}

// The feed of an earlier release omits the elements that the end of a type conflict makes visible.
void require_current_source(FeedEndpoint& source) {
  const auto lacks_export = [](const std::string& info) {
    return info.find("export_lag_seconds") == std::string::npos;
  };
  bool is_older = lacks_export(source.connection.call({"INFO", "backup"}));
  ask_each_node(source.connection)({"INFO", "backup"},
                                   [&](const std::string& info) { return is_older |= lacks_export(info); });
  if (is_older) throw std::runtime_error("a live export needs all nodes of the cluster upgraded to this release");
}

void cancel_export_subscription(backup::FeedClient& source, const std::string& name) {
  backup::Subscription(source, name, 0, {}).cancel();
}

void warn_of_skipped_content(Report& report, const ExportPosition& position) {
  if (!position.has_skipped) return;
  const std::string warning = "the export has left out content that the target cannot take";
  report.fields["warnings"].push_back(warning);
  report.text += "Warning: " + warning + ".\n";
}

class LiveExport {
 public:
  LiveExport(const GlobalOptions& options, const LiveExportOptions& arguments)
      : options_(options),
        arguments_(arguments),
        source_(options.server, arguments.source),
        target_(std::in_place, arguments.target) {}

  Report run() try {
    check_both_sides();
    source_.connection.on_failure([this](const std::string& error, bool first) { wait("source", error, first); });
    const bool resumes = !arguments_.dry_run && can_resume();
    if (!resumes) check_content();
    if (arguments_.dry_run) return report("The target can take the data.\n");
    resumes ? resume() : start();
    for (bool is_done = false; !is_done;) is_done = attempt();
    subscription_->try_cancel();
    return final_report();
  } catch (const std::runtime_error& error) {
    std::cerr << "capstan-admin: " << printable(error.what()) << '\n';
    Report failed = report("");
    failed.ok = false;
    failed.fields["error"] = error.what();
    return failed;
  }

 private:
  // --- checks, which change nothing

  void check_both_sides() {
    require_current_source(source_);
    require_no_import();
    if (is_same_cluster()) throw std::runtime_error("source and target are the same cluster");
    require_no_eviction(target_->server());
    read_rules();
    require_all_nodes();
  }

  // The cut-over asks every node for its weak writes.
  void require_all_nodes() {
    std::vector<std::string> announced;
    for (const Json& row : source_.connection.call_for_json({"CAPSTAN", "NODES"}))
      announced.push_back(to_object(row).at("address").get<std::string>());
    source_.connection.refresh_nodes();
    if (announced.size() <= source_.connection.nodes().size()) return;
    throw std::runtime_error("the export needs all nodes of the source. Connect to one of " + cell_text(announced) +
                             ", or list your addresses for all of them with --from");
  }

  // An import may be following this very target. The user may lack the permission to ask.
  void require_no_import() try {
    const std::vector<UnfinishedImport> imports = unfinished_imports(source_.connection.server(), "STRONG");
    if (!imports.empty()) throw std::runtime_error(imports[0].describe() + "; complete it, or run import --finish");
  } catch (const ReplyError&) {
    return;
  }

  bool is_same_cluster() {
    const LogId log = source_.client.status(0).log;
    try {
      const std::string reply = target_->server().call({"CHANGEFEED", "STATUS", ""}).get<std::string>();
      return from_bytes<backup::StatusReply>(reply).value().feed.log == log;
    } catch (const ReplyError& error) {
      if (!error.has_prefix("ERR") && !error.has_prefix("NOPERM")) throw;
      return false;
    }
  }

  void read_rules() {
    siblings_ = SiblingChoice(source_.connection.call_for_json({"CONFIG", "GET", "resolve"}).at(1).get<std::string>());
  }

  void require_same_rules(const ExportPosition& position) const {
    if (position.rules && position.rules != siblings_.fingerprint())
      throw NeedsNewCopy("the source's resolve rules have changed, and the target has values that the old ones chose");
  }

  void require_whole_batches() const {
    if (!target_->failure().empty()) throw NeedsNewCopy("a write to the target has failed: " + target_->failure());
  }

  // A supervisor repeats --replace, so that option discards an earlier export only if it cannot continue.
  bool can_resume() try {
    const std::optional<ExportPosition>& stored = target_->position();
    if (!stored && !arguments_.replace && target_->has_data())
      throw std::runtime_error("the target has keys or functions; use --replace to delete them");
    if (!stored) return false;
    if (stored->phase == ExportPhase::kFinishing)
      throw std::runtime_error("a cut-over to the target was interrupted; complete it with " + finish_command());
    ExportPosition trial = *stored;
    ChangeBatch batch;
    ExportReader(source_.client, arguments_.read, trial, nullptr).read(batch);
    require_whole_batches();
    require_same_rules(trial);
    if (trial.has_skipped && !arguments_.skip_unsupported)
      throw NeedsNewCopy("an earlier run has left out content, so continuing needs --skip-unsupported");
    UnsupportedContent ignored;
    translate_batch(batch, *target_, siblings_, trial, ignored);
    return true;
  } catch (const NeedsNewCopy&) {
    if (!arguments_.replace) throw;
    return false;
  }

  void check_content() {
    ProgressBar bar(!options_.json);
    scan_source(source_.client, arguments_.read, [&](const ChangeBatch& batch, ExportPosition position) {
      translate_batch(batch, *target_, siblings_, position, unsupported_);
      if (is_second_over()) {
        bar.show(0, "checking the keys");
        require_no_eviction(target_->server());  // also keeps the connection open
      }
      return true;
    });
    require_support("Nothing was exported");
  }

  void require_support(const std::string& outcome) const {
    if (arguments_.skip_unsupported || unsupported_.findings().kinds.empty()) return;
    throw std::runtime_error("the target cannot take some content. " + outcome +
                             ". Use --skip-unsupported to export the rest");
  }

  // --- starting and reconnecting

  void start() {
    if (!arguments_.replace && target_->has_data())
      throw std::runtime_error("a client has written to the target meanwhile");
    if (target_->position()) cancel_export_subscription(source_.client, target_->position()->subscriber);
    position_ = subscribe_export(source_.client, arguments_.target.address(), arguments_.read);
    subscription_.emplace(source_.client, position_.subscriber, kExportLeaseMs, arguments_.read);
    changed_.reset();
    keys_ = 0;
    try {
      if (arguments_.replace && target_->has_data()) target_->clear();
      target_->commit({}, position_);
    } catch (const ReplyError& error) {
      if (!error.has_prefix("SUPERSEDED")) subscription_->try_cancel();
      throw;
    }
  }

  // The commit fences off earlier connections, and fails if a batch of theirs came first.
  void resume() {
    constexpr int kAttempts = 20;
    for (int attempt = 1;; ++attempt) try {
        if (!target_->position()) throw std::runtime_error("another process has finished the export");
        require_whole_batches();
        position_ = *target_->position();
        target_->commit({}, position_);
        break;
      } catch (const ReplyError& error) {
        if (!error.has_prefix("SUPERSEDED") || attempt == kAttempts) throw;
        target_.emplace(arguments_.target);
      }
    subscription_.emplace(source_.client, position_.subscriber, kExportLeaseMs, arguments_.read);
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
    const bool has_restarted = target_->server().info("server")["run_id"] != run_id_;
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

  // Returns whether the export is complete.
  bool attempt() {
    std::string failure;
    try {
      if (!target_ && !reconnect()) return true;
      run_id_ = target_->server().info("server")["run_id"];
      if (position_.phase != ExportPhase::kFinishing) follow();
      position_.phase = ExportPhase::kFinishing;
      target_->finish(position_);
      return true;
    } catch (const ConnectionError& error) {
      failure = error.what();
    } catch (const ReplyError& error) {
      failure = error.what();
      if (error.has_prefix("OOM"))
        throw std::runtime_error("the target is full; raise its maxmemory, and repeat the export");
      if (error.has_prefix("INCOMPLETE"))
        throw NeedsNewCopy("a write to the target has failed:" + failure.substr(failure.find(' ')));
      if (!is_transient_at_target(error) && !error.has_prefix("SUPERSEDED")) throw;
    }
    target_.reset();
    wait("target", failure, !std::exchange(waits_for_target_, true));
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
    return false;
  }

  // Only an export that follows waits without a limit.
  void wait(const char* side, const std::string& error, bool first) {
    wait_forever(side)(error, first);
    if (!has_timed_out(first)) return;
    throw std::runtime_error(std::string("the ") + side + " is unavailable: " + error +
                             ". Repeat the export, or keep the target's state with " + finish_command());
  }

  void wait_for_weak_writes(const std::string& obstacle, bool first) {
    if (first) log_feed_event("waiting, because " + obstacle);
    if (!has_timed_out(first)) return;
    throw std::runtime_error(obstacle +
                             ". The target may lack EVENTUAL and LOCAL writes, and is not ready for clients. "
                             "Repeat the export when all nodes are up, or accept that with " +
                             finish_command());
  }

  bool has_timed_out(bool first) {
    if (first || !should_end()) waiting_since_ms_ = monotonic_ms();
    return monotonic_ms() - waiting_since_ms_ >= int64_t{options_.server.timeout_s} * 1000;
  }

  std::string finish_command() const { return "export --finish --to " + arguments_.target.address(); }

  // --- copying and following

  bool should_end() const { return !arguments_.follow || export_must_end != 0; }

  bool is_second_over() {
    if (monotonic_ms() < next_second_ms_) return false;
    next_second_ms_ = monotonic_ms() + 1000;
    return true;
  }

  void follow() {
    reached_ms_ = position_.time_ms;
    ExportReader reader(source_.client, arguments_.read, position_, changed_ ? &*changed_ : nullptr);
    ProgressBar bar(!options_.json);
    for (ChangeBatch batch;;) {
      const bool ends = should_end();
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
        if (ends && has_all_writes(reader, start_ms)) return require_no_conflicts();
      }
      if (is_due) maintain(reader, bar);
      if (!reader.has_more()) std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
  }

  void commit(const ChangeBatch& batch) {
    const TargetWrites writes = translate_batch(batch, *target_, siblings_, position_, unsupported_);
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
    for (const int number : {SIGINT, SIGTERM}) std::signal(number, request_export_end);
    std::cerr << "Following the source. To cut over, stop its writers, then press Ctrl-C.\n";
  }

  // Without --follow, the writers may go on, so the nodes are asked once and later writes are not awaited.
  bool has_all_writes(const ExportReader& reader, int64_t read_ms) {
    constexpr int64_t kIdleMs = 500;
    if (!position_.is_consistent()) return false;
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

  void require_no_conflicts() {
    read_rules();
    require_same_rules(position_);
    if (!position_.had_conflicts) return;
    const std::vector<std::string> keys = target_->conflicted_keys();
    if (keys.empty()) return;
    throw std::runtime_error("the source answers CONFLICT for keys such as " + cell_text(keys) +
                             ". Resolve them and repeat the export, or keep their newest values with " +
                             finish_command());
  }

  void maintain(const ExportReader& reader, ProgressBar& bar) {
    renew_subscription(reader);
    target_->keep_alive();
    warn_of_failed_nodes();
    read_rules();
    require_same_rules(position_);
    require_no_eviction(target_->server());
    if (position_.phase == ExportPhase::kCopying)
      return bar.show(reader.copy_fraction(), std::to_string(keys_) + " keys copied");
    const int64_t lag_ms = std::max<int64_t>(source_.client.read(0, {}).time_ms - reached_ms_, 0);
    bar.show(1, std::to_string(changes_) + " changes applied, " + std::to_string(lag_ms / 1000) + "." +
                    std::to_string(lag_ms % 1000 / 100) + " s behind" +
                    (export_must_end != 0 ? "; cutting over once the source is idle" : ""));
  }

  // The operator should know this before stopping the applications.
  void warn_of_failed_nodes() {
    std::vector<std::string> failed;
    for (const Json& row : source_.connection.call_for_json({"CAPSTAN", "NODES"})) {
      if (const Json node = to_object(row); node.at("health") == "failed")
        failed.push_back(node.at("name").get<std::string>());
    }
    if (std::exchange(failed_nodes_, failed) == failed || failed.empty()) return;
    log_feed_event("warning: without " + cell_text(failed) + ", the cut-over will fail and need " + finish_command());
  }

  // The feeds of merged shards stay for as long as a restarted target may need them.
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

  Report final_report() const {
    Report result = report("Exported " + std::to_string(keys_) + " keys and " + std::to_string(changes_) +
                           " further changes. The target is ready for clients.\n");
    warn_of_skipped_content(result, position_);
    return result;
  }

  const GlobalOptions& options_;
  const LiveExportOptions& arguments_;
  FeedEndpoint source_;
  std::optional<ExportTarget> target_;  // nullopt: disconnected
  std::string run_id_;                  // of the target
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
  bool is_following_ = false;
};

}  // namespace

Report run_live_export(const GlobalOptions& options, const LiveExportOptions& arguments) {
  return LiveExport(options, arguments).run();
}

Report finish_live_export(const GlobalOptions& options, const LiveExportOptions& arguments, bool force) {
  ExportTarget target(arguments.target);
  if (!target.position()) throw std::runtime_error("the target has no unfinished export");
  const ExportPosition position = *target.position();
  if (!force && (!position.is_consistent() || !target.failure().empty()))
    throw std::runtime_error("the target's data is incomplete. Repeat the export, or accept it with --finish --force");
  target.finish(position);
  const std::string time = backup::time_text(position.time_ms);
  std::string text = "The target is ready for clients. It may lack the source's writes after " + time + ".\n";
  try {
    FeedEndpoint source(options.server, arguments.source,
                        [](const std::string& error, bool) { throw ConnectionError(error); });
    cancel_export_subscription(source.client, position.subscriber);
  } catch (const std::runtime_error& error) {
    text += "The source keeps its changes until export --stop: " + printable(error.what()) + ".\n";
  }
  Report report{true, {{"time", time}}, text};
  warn_of_skipped_content(report, position);
  return report;
}

Report stop_live_export(const GlobalOptions& options, const LiveExportOptions& arguments) {
  FeedEndpoint source(options.server, arguments.source);
  const std::string address = arguments.target.address();
  cancel_export_subscription(source.client, std::string(backup::kExportSubscriberPrefix) + address);
  return {true, Json::object(), "The source keeps no changes for " + printable(address) + ".\n"};
}

void require_no_export(ServerConnection& server) try {
  if (server.call({"EXISTS", std::string(kExportStateKey)}) == 1)
    throw std::runtime_error("the source is the target of an unfinished export; end that with export --finish");
} catch (const ReplyError&) {
  return;  // an import's user need not read keys
}

void check_fallback(const ConnectionOptions& cluster, const ConnectionOptions& redis) try {
  FeedEndpoint source(cluster, {});
  require_current_source(source);
  ExportTarget target(redis);
  require_no_eviction(target.server());
  if (target.server().info("replication")["role"] != "master") throw std::runtime_error("the target is a replica");
} catch (const std::runtime_error& error) {
  throw std::runtime_error("--fallback needs an export to " + redis.address() + ", which would fail: " + error.what());
}

void prepare_fallback(const ConnectionOptions& cluster, const ConnectionOptions& redis) {
  FeedEndpoint source(cluster, {});
  ExportTarget target(redis);
  ExportPosition position = subscribe_export(source.client, redis.address(), {});
  position.phase = ExportPhase::kPrepared;
  position.is_fallback = true;
  scan_source(source.client, {.load_percent = 100}, [&](const ChangeBatch&, const ExportPosition& scan) {
    position.databases = scan.databases;
    return scan.copy.database == kFunctionDatabase;
  });
  target.commit({}, position);
}

}  // namespace capstan::tools
