// capstan-admin import: loads an RDB file, or copies a live Redis and follows it until cut-over
// (docs/reference/migration.md).
#include <algorithm>
#include <filesystem>
#include <iostream>

#include "base/clock.h"
#include "base/hash.h"
#include "base/number_text.h"
#include "tools/backup/interrupt.h"
#include "tools/commands/common/subcommand.h"
#include "tools/commands/migration/export_recovery.h"
#include "tools/commands/migration/import_abort.h"
#include "tools/commands/migration/import_finish.h"
#include "tools/commands/migration/tool_control.h"
#include "tools/import/client_move.h"
#include "tools/import/code_check.h"
#include "tools/import/cut_over.h"
#include "tools/import/rdb_file.h"
#include "tools/import/rdb_loader.h"
#include "tools/import/source_fence.h"
#include "tools/import/source_follower.h"
#include "tools/import/target_memory.h"

namespace capstan::tools {
namespace {

using rdb::ImportState;

// The same for every attempt at an import, so that attempts leave at most one file.
std::string download_path(const std::string& source, const std::string& target) {
  const std::string name = "capstan-import-" + std::to_string(hash64(source + " " + target)) + ".rdb";
  return std::filesystem::absolute(temporary_directory()) / name;
}

class Import {
 public:
  Import(const GlobalOptions& options, const ImportArguments& arguments, ToolControl& control)
      : options_(options),
        arguments_(arguments),
        control_(control),
        target_(options.server),
        memory_(target_, arguments.allow_eviction),
        group_(arguments.find_group(options)) {
    const bool live = !arguments.source_address.empty();
    mark_.source =
        live ? arguments.source_name() : std::filesystem::absolute(arguments.file).lexically_normal().string();
    mark_.online = arguments.online;
    if (live) mark_.snapshot = download_path(mark_.source, options.server.address());
    if (arguments.merge) hold_ = ExpiryHold(mark_.source);
  }

  Report run() {
    require_empty_target();
    require_unused_target();
    if (!arguments_.source_address.empty()) require_data_server(source_options());
    require_unfenced_source();
    if (arguments_.fallback) check_fallback(options_.server, source_options());
    if (arguments_.fence) SourceFence::check(source_options(), group_);
    if (arguments_.move_clients) const ClientMove rehearsal(*group_, options_.server);
    RdbFile file = arguments_.source_address.empty() ? verify_file() : download();
    if (!survey_.unsupported.kinds.empty() && !arguments_.skip_unsupported)
      return report(false, "Nothing was imported. Use --skip-unsupported to import the rest.\n");
    check_target();
    if (arguments_.dry_run) return report(true, "");
    if (!mark_.snapshot.empty()) file.publish(mark_.snapshot);
    start();
    try {
      load(file, arguments_.replace);
      while (arguments_.follow && !follow()) reload();
      source_.reset();
      if (group_ && !fence_) group_->require_no_failover();  // the fence has checked that, and makes it harmless
      if (follower_) follower_->restore_ttls();
      target_.reconnect();  // the server may have closed a connection that was idle during the load
      evicts_ = memory_.check_result();
      has_fallback_ = arguments_.fallback && !holds_writes(source_options());
      if (has_fallback_) prepare_fallback(options_.server, source_options());
      if (fence_) fence_->verify();
      target_.finish();
    } catch (const OverLimit& error) {
      loaded_ = true;
      return failure(error);
    } catch (const std::runtime_error& error) {
      return failure(error);
    }
    const std::string stranded = move_clients();
    remove_download();
    return success(stranded);
  }

 private:
  // --- checks, which change nothing

  void require_empty_target() {
    if (arguments_.replace || arguments_.merge || arguments_.dry_run) return;
    const std::string advice = "; use --replace to delete its keys, or --merge to keep them";
    if (!target_.unfinished().empty())
      throw std::runtime_error("on the target, " + target_.unfinished()[0].describe() + advice);
    if (target_.control().count_keys() > 0)
      throw std::runtime_error("the target has keys; use --replace to delete them, or --merge to keep them");
  }

  // A supervisor may repeat the import when the applications have long moved to the target.
  void require_unused_target() {
    if (arguments_.force || arguments_.source_address.empty() || !(arguments_.replace || arguments_.merge)) return;
    for (const std::string& source : target_.changed_since_cut_over()) {
      if (arguments_.merge ? source != mark_.source : !target_.has_keys()) continue;
      throw std::runtime_error("the target has changed since the cut-over from " + source +
                               ". To overwrite those changes, add --force");
    }
  }

  // The fence of a finished import has let nothing new into the source, and the clients are on their way to the target.
  void require_unfenced_source() {
    if (arguments_.force || !arguments_.follow || is_repeated()) return;
    ServerConnection source(source_options());
    if (RedisFence::find(source) && target_.has_keys())
      throw std::runtime_error(
          "an import has already fenced the source and cut over. To overwrite the target, add --force");
  }

  void survey(const rdb::Input::Source& input) {
    const bool replaces_all = arguments_.replace;
    survey_ = RdbSurvey(target_.limits(), [this, replaces_all](RdbSurvey::Code code, std::string_view source) {
      return check_target_code(target_, code, source, replaces_all);
    });
    survey_rdb(input, target_.limits().string_bytes, survey_);
    if (!survey_.is_export_target) return;
    if (!arguments_.source_address.empty())
      throw std::runtime_error("the source is the target of an unfinished export; end that with export --finish");
    print_warning("the file is from the target of an unfinished export, so it may lack keys and have postponed TTLs");
  }

  RdbFile verify_file() {
    RdbFile file = RdbFile::open(arguments_.file);
    ProgressBar bar(!options_.json);
    survey(file.reader([&](double fraction) { bar.show(fraction, "verifying"); }));
    return file;
  }

  ConnectionOptions source_options() const { return arguments_.source_options(options_, group_); }

  RdbFile download() {
    const ConnectionOptions source = source_options();
    ServerConnection questions(source);
    const auto keys = static_cast<double>(questions.count_stored_keys());
    if (!follower_ && !arguments_.move_clients) warn_of_sentinel(questions);
    RdbFile file = RdbFile::temporary(mark_.snapshot);
    ProgressBar bar(!options_.json);
    const auto progress = [&] {
      control_.throw_if_aborted();
      bar.show(static_cast<double>(survey_.keys) / std::max(keys, 1.0), "downloading");
    };
    progress();
    source_.emplace(source);
    if (arguments_.follow) source_->status();  // counts its replicas
    survey(file.downloader(source_->socket(), progress));
    if (!arguments_.follow) source_.reset();
    return file;
  }

  void check_target() {
    target_.reconnect();  // the server may have closed a connection that was idle during the download
    std::vector<Command> commands = loader_commands(survey_);
    if (arguments_.replace) commands.insert(commands.end(), {{"FLUSHALL"}, {"FUNCTION", "FLUSH"}});
    if (arguments_.merge && arguments_.follow) commands.push_back({"DEL", "k"});
    if (arguments_.follow) commands.insert(commands.end(), {{"SCAN", "0"}, {"PEXPIRETIME", "k"}});
    if (arguments_.follow && survey_.has_field_ttls) {
      commands.insert(commands.end(), {{"HSCAN", "k", "0"},
                                       {"HPEXPIRETIME", "k", "FIELDS", "1", "f"},
                                       {"HPEXPIREAT", "k", "1", "FIELDS", "1", "f"}});
    }
    const std::optional<std::string> denied = target_.check_permissions(commands);
    if (denied && !denied->empty()) throw std::runtime_error("the target would refuse the import: " + *denied);
    if (!denied && target_.has_keys())
      throw std::runtime_error(
          "the target's user needs MULTI, so that the import can check its permissions before it overwrites keys");
    for (const UnfinishedImport& earlier : target_.unfinished()) {
      if (!arguments_.source_address.empty() && earlier.source == mark_.source) check_same_source(earlier);
    }
    require_memory();
    require_empty_target();  // clients may have written meanwhile
    require_unused_target();
    if (arguments_.follow)
      follower_.emplace(target_, hold_,
                        FollowOptions{arguments_.merge, arguments_.skip_unsupported, survey_.is_from_valkey});
  }

  void require_memory() {
    using Mode = TargetMemory::Mode;
    const Mode merge = is_repeated() ? Mode::kRepeatedMerge : Mode::kMerge;
    memory_.check_estimate(survey_.memory, arguments_.merge ? merge : Mode::kReplace);
  }

  bool is_repeated() const {
    return std::any_of(target_.unfinished().begin(), target_.unfinished().end(), [this](const auto& earlier) {
      return earlier.source == mark_.source || earlier.snapshot == mark_.source;
    });
  }

  // A supervisor may repeat the import after the source has restarted without its data. The import would then delete
  // the only whole copy, and a merge would declare the half-loaded keys complete.
  void check_same_source(const UnfinishedImport& earlier) {
    const bool has_download = earlier.state == ImportState::kLoading && std::filesystem::exists(earlier.snapshot);
    const std::string advice = has_download ? ". Import that file first, or discard the target's data with FLUSHALL"
                                            : ". Keep that data with import --finish, or discard it with FLUSHALL";
    if (survey_.keys == 0) throw std::runtime_error("the source is empty, and " + earlier.describe() + advice);
    if (!has_download) {
      if (arguments_.replace && 2 * survey_.keys < target_.control().count_stored_keys())
        throw std::runtime_error("the source has under half the target's keys, and " + earlier.describe() + advice);
      return;
    }
    RdbSurvey kept;
    RdbFile download = RdbFile::open(earlier.snapshot);
    survey_rdb(download.reader([](double) {}), UINT64_MAX, kept);
    if (kept.replication_id != survey_.replication_id && (arguments_.merge || 2 * survey_.keys < kept.keys))
      throw std::runtime_error("the source may have restarted, and " + earlier.describe() + advice);
  }

  // --- loading and following

  void start() {
    for (const UnfinishedImport& earlier : target_.unfinished()) {
      if (arguments_.merge && earlier.source == mark_.source) hold_.assume_held();
    }
    try {
      target_.start(mark_, !arguments_.merge);
    } catch (const ReplyError&) {
      if (target_.unfinished().empty()) remove_download();  // the target is unchanged
      throw;
    }
  }

  void load(RdbFile& file, bool clears_target) {
    loaded_ = false;
    WritePipeline& pipeline = target_.pipeline();
    ProgressBar bar(!options_.json);
    const auto progress = [&](double fraction) {
      control_.throw_if_aborted();
      bar.show(fraction, "loading");
      if (source_) source_->keep_alive();
    };
    rdb::Input in(file.reader(progress), target_.limits().string_bytes);
    if (clears_target) pipeline.add({"FLUSHALL"});
    if (arguments_.replace) pipeline.add({"FUNCTION", "FLUSH"});
    pipeline.drain();
    LoadOptions how{target_.limits(), arguments_.merge, arguments_.follow ? &hold_ : nullptr, survey_.refused_code};
    if (arguments_.merge && arguments_.follow) how.loaded_keys = &follower_->source_keys();
    counts_ = load_rdb(in, pipeline, how);
    if (arguments_.follow) {
      follower_->begin(*source_, static_cast<uint64_t>(parse_integer(survey_.stream_database).value_or(0)));
      loaded_ = true;
      remove_download();
    }
  }

  // The target keeps its state until the new snapshot is verified.
  void reload() {
    const std::string history = source_->replication_id();
    RdbFile file = download();
    if (source_->replication_id() != history) throw std::runtime_error("the source has restarted");
    if (!survey_.unsupported.kinds.empty() && !arguments_.skip_unsupported)
      throw std::runtime_error("the new snapshot has unsupported content");
    target_.reconnect();
    require_memory();
    file.publish(mark_.snapshot);
    target_.set_state(ImportState::kLoading);
    load(file, true);
  }

  void remove_download() const {
    if (!mark_.snapshot.empty()) std::remove(mark_.snapshot.c_str());
  }

  // False: it needs a new snapshot.
  bool follow() try {
    constexpr int64_t kReportIntervalMs = 1000;
    control_.allow_cut_over(arguments_.fence);
    ProgressBar bar(!options_.json);
    for (int64_t next_report_ms = 0; !backup::cut_over_requested || !prepare_cut_over(); follower_->step()) {
      control_.throw_if_aborted();
      if (monotonic_ms() < next_report_ms) continue;
      if (group_) group_->watch();
      memory_.check_growth();
      bar.show(1, std::to_string(follower_->commands()) + " commands applied, " + lag_text());
      next_report_ms = monotonic_ms() + kReportIntervalMs;
    }
    if (arguments_.fence && !fence_) raise_fence();
    bar.show(1, fence_ ? "cutting over" : "cutting over once the source is idle");
    cut_over(*follower_, options_.server.timeout_s, fence_.has_value(), [this] { control_.throw_if_aborted(); });
    control_.forbid_abort();
    return true;
  } catch (const SnapshotNeeded& reason) {
    follower_->settle();
    std::cerr << "Fetching a new snapshot, because " << printable(reason.what()) << ".\n";
    return false;
  }

  // A sentinel or replica that is down must not cost the operator the whole copy.
  bool prepare_cut_over() try {
    if (!group_ || !arguments_.fence || fence_) return true;
    SourceFence::check(source_options(), group_);
    source_->status();  // its INFO tells the import's own connection from an application's
    if (arguments_.move_clients) move_.emplace(*group_, options_.server);
    return true;
  } catch (const std::runtime_error& error) {
    control_.refuse_cut_over(error.what());
    return false;
  }

  void raise_fence() {
    std::cerr << "Restoring the TTLs. The source still takes writes.\n";
    follower_->restore_ttls_early();
    control_.forbid_abort();
    follower_->ask_source([this] { fence_.emplace(source_options(), group_); });
  }

  // Returns the error, or an empty string.
  std::string move_clients() try {
    if (move_) move_->run();
    return "";
  } catch (const std::runtime_error& error) {
    return std::string("the import is complete and the target takes writes, but clients may not have moved: ") +
           error.what() + ". Point the sentinels at the target by hand";
  }

  std::string lag_text() {
    try {
      const SourceStatus status = source_->status();
      if (status.link_is_down) return "the source has lost its primary";
      return std::to_string(status.offset - source_->offset()) + " bytes behind";
    } catch (const std::runtime_error& error) {
      return printable(error.what());
    }
  }

  // --- results

  // Leaves the target marked, with its TTLs restored if it has the whole snapshot. Returns the advice.
  std::string abandon() {
    const std::string repeat = std::string("again with ") + (arguments_.merge ? "--merge" : "--replace");
    const bool whole = loaded_ && (!follower_ || follower_->settle());
    source_.reset();
    bool restored = false;
    try {
      target_.reconnect();
      if (loaded_) {
        target_.set_state(whole ? ImportState::kFollowing : ImportState::kStale);
        hold_.release(target_.pipeline());
        restored = true;
      }
      if (whole) target_.set_state(ImportState::kStopped);
      if (whole && !follower_) remove_download();
      target_.give_up();
    } catch (const std::runtime_error& error) {
      std::cerr << "capstan-admin: cannot update the target: " << printable(error.what()) << '\n';
    }
    if (!loaded_) {
      const bool kept = !mark_.snapshot.empty() && std::filesystem::exists(mark_.snapshot);
      return "The import is incomplete; run it " + repeat + (kept ? ". The snapshot is kept in " + mark_.snapshot : "");
    }
    if (!follower_) return "The target has the whole snapshot. Run import --finish to end the import";
    return "The import is incomplete. The target has an earlier state of the source" + (whole ? "" : stale_text()) +
           (restored ? ", and its TTLs are restored" : "") + ". Run the import " + repeat +
           ", or keep that state with import --finish" + (whole ? "" : " --force");
  }

  std::string stale_text() const {
    std::string names;
    for (const KeyName& key : follower_->stale_keys().first(10))
      names += (names.empty() ? "" : ", ") + key.name.substr(0, 100);
    return ", in which some keys may lack writes" + (names.empty() ? "" : " (such as " + names + ")");
  }

  Report failure(const std::runtime_error& problem) {
    std::string error = problem.what();
    if (!is_reply_error(problem, ErrorKind::kSuperseded)) error += ". " + abandon();
    if (fence_) error += ". " + fence_->describe();
    std::cerr << "capstan-admin: " << printable(error) << '\n';
    Report failed = report(false, "");
    failed.fields["error"] = error;
    return failed;
  }

  Report success(std::string error) {
    std::string text =
        "Imported " + std::to_string(counts_.keys) + " keys; " + std::to_string(counts_.expired) + " had expired.\n";
    const uint64_t commands = follower_ ? follower_->commands() : 0;
    if (follower_) text += "Cut over after " + std::to_string(commands) + " further commands.\n";
    if (follower_) text += fence_ ? fence_->describe() + ".\n" : kUnfencedNote;
    const bool has_moved = move_ && error.empty();
    if (has_moved) text += "The sentinels name the target as the master, and the old connections are closed.\n";
    if (arguments_.fallback && !has_fallback_)
      print_warning("CLIENT PAUSE keeps the import from recording the fallback in the source; --fence avoids that");
    if (arguments_.fallback) {
      text += "To keep the source current, run export --to " + printable(source_options().address()) +
              (has_fallback_ ? " --follow now.\n" : " --follow --replace after the pause.\n");
    }
    if (evicts_) text += "The keys exceed the target's maxmemory, so it evicts some of them.\n";
    Json others = Json::array();
    for (const UnfinishedImport& other : target_.unfinished()) {
      others.push_back(other.describe());
      text += "Note: " + printable(other.describe()) + ".\n";
      if (!other.running && !other.online)
        error = "this import is complete, but the target refuses clients because " + other.describe() +
                ". Repeat that import, or run import --finish";
    }
    Report done = report(error.empty(), text);
    done.fields.update(
        {{"imported", counts_.keys}, {"expired", counts_.expired}, {"commands", commands}, {"unfinished", others}});
    done.fields.update({{"evicts", evicts_}, {"fenced", fence_.has_value()}, {"fallback", has_fallback_}});
    done.fields["moved"] = has_moved;
    if (!error.empty()) {
      std::cerr << "capstan-admin: " << printable(error) << '\n';
      done.fields["error"] = error;
    }
    return done;
  }

  Report report(bool ok, const std::string& outcome) const {
    Findings unsupported = survey_.unsupported;
    if (follower_) unsupported.add_all(follower_->unsupported());
    const Json rows = findings_rows(unsupported, "unsupported");
    const Json copied = findings_rows(follower_ ? follower_->copied() : Findings(), "copied-for");
    return {ok,
            {{"keys", survey_.keys}, {"libraries", survey_.libraries}, {"unsupported", rows}, {"copied", copied}},
            table(rows, {"unsupported", "count", "first-keys"}) + table(copied, {"copied-for", "count", "first-keys"}) +
                "The snapshot has " + std::to_string(survey_.keys) + " keys and " + std::to_string(survey_.libraries) +
                " function libraries.\n" + outcome};
  }

  const GlobalOptions& options_;
  const ImportArguments& arguments_;
  ToolControl& control_;
  ImportTarget target_;
  TargetMemory memory_;
  std::optional<SentinelGroup> group_;
  UnfinishedImport mark_;
  RdbSurvey survey_;
  LoadCounts counts_;
  ExpiryHold hold_;
  std::optional<RedisSource> source_;
  std::optional<SourceFollower> follower_;
  std::optional<SourceFence> fence_;
  std::optional<ClientMove> move_;
  bool has_fallback_ = false;
  bool loaded_ = false;  // the follower has begun, or the whole snapshot has turned out too large
  bool evicts_ = false;
};

}  // namespace

Action define_import(CLI::App& command) {
  const auto arguments = std::make_shared<ImportArguments>();
  arguments->define(command);
  return [arguments](const GlobalOptions& options) {
    if (arguments->finish) return finish_imports(options, arguments->force, arguments->allow_eviction);
    if (arguments->abort) return abort_import(options, *arguments);
    if (arguments->cut_over) return request_cut_over(arguments->tool_name(options));
    return ToolControl::run(arguments->tool_name(options), arguments->follow,
                            [&](ToolControl& control) { return Import(options, *arguments, control).run(); });
  };
}

}  // namespace capstan::tools
