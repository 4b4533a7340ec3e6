// The arguments and the output of backup, restore, verify, list, prune, archive and adopt. backup/ does the work.
#include <iostream>

#include "tools/backup/archiver.h"
#include "tools/backup/interrupt.h"
#include "tools/backup/ownership.h"
#include "tools/backup/restore.h"
#include "tools/backup/retention.h"
#include "tools/backup/take_backup.h"
#include "tools/backup/verify.h"
#include "tools/backup/watchdog.h"
#include "tools/commands/backup/matching_restore.h"
#include "tools/commands/backup/user_restore.h"
#include "tools/commands/common/feed_endpoint.h"
#include "tools/commands/common/subcommand.h"
#include "tools/import/import_target.h"

namespace capstan::tools {
namespace {

struct BackupArguments {
  std::vector<std::string> source;
  std::vector<std::string> target;
  backup::Location location;
  backup::ReadOptions read;
  backup::Retention retention;
  backup::RestoreRequest request;
  double interval_s = 10;
  int progress_timeout_s = 3600;
  bool stop = false;
  bool allow_eviction = false;
  bool is_rehearsal = false;
  UserOptions users;
};

constexpr char kNoUsersWarning[] = "The backup has no users, because the source refused ACL LIST. Grant +acl|list.";

backup::Progress backup_progress(const GlobalOptions& options) {
  return [bar = std::make_shared<ProgressBar>(!options.json)](double fraction, const std::string& detail) {
    bar->show(std::min(fraction, 1.0), detail);
  };
}

Json backup_row(const backup::Backup& each) {
  if (!each.error.empty()) return {{"id", each.id}, {"generation", each.generation}, {"error", each.error}};
  return {{"id", each.id},
          {"generation", each.generation},
          {"time", backup::time_text(each.manifest.finished_ms)},
          {"shards", each.manifest.shards},
          {"keys", each.manifest.keys},
          {"bytes", each.bytes},
          {"users", each.has_users}};
}

bool wait_for_location(const std::string& error, bool first) {
  if (first) log_feed_event("waiting for the location: " + error);
  return true;
}

Report pruning_report(const backup::Pruning& pruning) {
  Report report{true, {{"deleted", pruning.deleted}, {"damaged", Json::array()}}, ""};
  for (const std::string& id : pruning.deleted) report.text += "Deleted backup " + id + ".\n";
  for (const backup::Backup& each : pruning.damaged) {
    report.fields["damaged"].push_back(each.id);
    report.text += "Warning: backup " + each.id + " does not count: " + printable(each.error) + "\n";
  }
  return report;
}

// --- actions

Report run_prune(const GlobalOptions& options, const BackupArguments& arguments) {
  return pruning_report(prune(*open_store(arguments.location, false), arguments.retention, backup_progress(options)));
}

// Advice must not fail a backup that is complete. Users without RDB.IMPORTS get none.
std::string import_warning(FeedEndpoint& source) {
  for (const ConnectionOptions& node : source.connection.nodes()) {
    try {
      ServerConnection server(node);
      std::string warning;
      for (const UnfinishedImport& found : unfinished_imports(server, "LOCAL"))
        warning += (warning.empty() ? "The backup holds an unfinished import: " : "; ") + found.describe();
      return warning.empty() ? "" : warning + ".";
    } catch (const std::runtime_error&) {
      continue;
    }
  }
  return "";
}

Report back_up_and_prune(const GlobalOptions& options, const BackupArguments& arguments, backup::Watchdog& watchdog) {
  const auto watched_progress = [&] {
    return [&watchdog, show = backup_progress(options)](double fraction, const std::string& detail) {
      watchdog.note_progress();
      show(fraction, detail);
    };
  };
  FeedEndpoint source(options.server, arguments.source);
  const auto store = open_store(arguments.location, true);
  const backup::Backup taken =
      take_backup(source.client, json_transport(source), *store, arguments.read, watched_progress());
  backup::Pruning pruning;
  try {
    pruning = prune(*store, arguments.retention, watched_progress());
  } catch (const std::runtime_error& error) {
    throw std::runtime_error("backup " + taken.id + " is complete, but pruning failed: " + error.what());
  }
  for (const backup::Backup& each : pruning.damaged) {
    if (each.id == taken.id) throw std::runtime_error("the new backup cannot be read back: " + each.error);
  }
  announce_backup(source.client, taken);
  const bool prunes = arguments.retention.count != 0 || arguments.retention.days != 0;
  Report report = prunes ? pruning_report(pruning) : Report();
  report.fields.update(backup_row(taken));
  report.text += "Backup " + taken.id + " is complete: " + std::to_string(taken.manifest.keys) + " keys, " +
                 std::to_string(taken.bytes) + " bytes.\n";
  if (store->encrypts() && !taken.has_users) report.text += std::string(kNoUsersWarning) + "\n";
  if (const std::string warning = import_warning(source); !warning.empty()) {
    report.fields["warning"] = warning;
    report.text += printable(warning) + "\n";
  }
  return report;
}

Report run_backup(const GlobalOptions& options, const BackupArguments& arguments) {
  const std::string stalled =
      "no progress for " + std::to_string(arguments.progress_timeout_s) + " s (--progress-timeout)";
  backup::Watchdog watchdog(std::chrono::seconds(arguments.progress_timeout_s), [&] {
    std::cerr << "capstan-admin: " + stalled + "\n";
    if (options.json) std::cout << json_text({{"ok", false}, {"error", stalled}}) + "\n" << std::flush;
  });
  try {
    return back_up_and_prune(options, arguments, watchdog);
  } catch (const std::runtime_error& error) {
    if (!watchdog.has_expired()) throw;
    throw std::runtime_error(error.what() + (": " + stalled));
  }
}

// Advice must not fail a restore that is complete.
std::string adoption_advice(backup::ObjectStore& store, backup::FeedClient& target) try {
  if (is_owner(backup::Catalog(store), target)) return "";
  return "If this cluster replaces the one that was backed up, run `capstan-admin adopt` once, so that backup and "
         "archive accept it at this location.\n";
} catch (const std::runtime_error&) {
  return "";
}

backup::PreparedRestore prepare_with_room(const backup::Catalog& catalog, const BackupArguments& arguments,
                                          FeedEndpoint& target, const std::optional<EvictingCluster>& evicting,
                                          bool may_read_once, const backup::Progress& progress) {
  backup::RestoreRequest request = arguments.request;
  request.needs_size = evicting.has_value();
  request.may_read_once = may_read_once;
  backup::PreparedRestore prepared = prepare_restore(catalog, request, target.client, progress);
  const auto bytes_of = [&](ShardId shard) { return prepared.size.need(shard, evicting->table).all_bytes; };
  if (evicting && !evicting->require_room(evicting->fullest_node(bytes_of), arguments.allow_eviction)) {
    if (!prepared.warning.empty()) prepared.warning += ' ';
    prepared.warning += "The target now evicts the keys that exceed its maxmemory.";
  }
  return prepared;
}

void require_other_cluster(const backup::Catalog& catalog, backup::FeedClient& target) {
  if (is_owner(catalog, target))
    throw std::runtime_error("the target is the cluster that writes these backups; rehearse on another server");
  if (target.status(0).target.role == backup::TargetState::Role::kStandby)
    throw std::runtime_error("the target is a standby; rehearse on another server");
}

Report restore_only_users(const backup::Catalog& catalog, const BackupArguments& arguments, FeedEndpoint& target) {
  const backup::Backup chosen = plan_recovery(catalog, arguments.request.id, arguments.request.until).backup;
  Report report{true, {{"id", chosen.id}}, ""};
  UserRestore(catalog.store(), chosen, target, arguments.users.replace).run(report);
  return report;
}

Report restore_some_keys(const GlobalOptions& options, const BackupArguments& arguments) {
  const auto store = open_store(arguments.location, false);
  FailoverConnection target(options.server, arguments.target);
  NodeLimits limits(target.nodes());
  if (const std::optional<EvictionLimit> limit = limits.read_lowest()) {
    refuse_eviction("under the target's policy " + limit->policy + ", the restored keys could displace any others",
                    "Confine eviction with maxmemory-patterns, or set maxmemory-policy noeviction",
                    arguments.allow_eviction);
  }
  limits.require_all_checked(arguments.allow_eviction);
  return restore_matching_keys(backup::Catalog(*store), arguments.request, target, backup_progress(options));
}

Report run_restore(const GlobalOptions& options, const BackupArguments& arguments) {
  if (!arguments.request.patterns.empty()) return restore_some_keys(options, arguments);
  bool loading = false;  // the target serves no data, and giving up would leave it so
  backup::Location location = arguments.location;
  location.outlasts_outage = [&](const auto& error, bool first) { return loading && wait_for_location(error, first); };
  const auto store = open_store(location, false);
  const backup::Catalog catalog(*store);
  FeedEndpoint target(options.server, arguments.target);
  if (arguments.is_rehearsal) require_other_cluster(catalog, target.client);
  if (arguments.users.without_data) return restore_only_users(catalog, arguments, target);
  NodeLimits limits(target.connection.nodes());
  const std::optional<EvictingCluster> evicting = find_eviction(target, limits);
  limits.require_all_checked(arguments.allow_eviction);
  backup::PreparedRestore prepared;
  std::optional<UserRestore> users;
  const auto prepare = [&](bool may_read_once) {
    prepared = prepare_with_room(catalog, arguments, target, evicting, may_read_once, backup_progress(options));
    if (arguments.users.restore) users.emplace(*store, prepared.plan.backup, target, arguments.users.replace);
  };
  prepare(location.path.starts_with("s3://"));
  const auto& [plan, warning, staged, size, held_ttls, time_ms, is_verified] = prepared;
  if (!options.json && !staged)
    std::cerr << "The target answers LOADING until the restore is complete. If it is interrupted, run it again.\n";
  try {
    loading = true;
    while (!backup::restore(*store, arguments.request, prepared, target.client, backup_progress(options)))
      prepare(false);
    loading = false;
  } catch (const backup::RestoreUndone&) {
    throw;
  } catch (const std::runtime_error& error) {
    throw std::runtime_error(
        error.what() + std::string(". The restore is incomplete; run it again") +
        (staged ? ". CAPSTAN PROMOTE FORCE instead gives the target's previous data, or else all of the new" : ""));
  }
  const std::string time = backup::time_text(time_ms);
  Report report{true, {{"id", plan.backup.id}, {"time", time}}, ""};
  report.text = "Restored the state of " + time + " from backup " + plan.backup.id + ".\n";
  if (!warning.empty()) {
    report.fields["warning"] = warning;
    report.text += warning + "\n";
  }
  if (users) users->run(report);  // only now, so that no application finds the target without its data
  if (!options.json && !arguments.is_rehearsal) report.text += adoption_advice(*store, target.client);
  return report;
}

Report run_adopt(const GlobalOptions& options, const BackupArguments& arguments) {
  FeedEndpoint source(options.server, arguments.source);
  const bool adopted = adopt(*open_store(arguments.location, false), source.client);
  return {true,
          {{"adopted", adopted}},
          adopted ? "The location now belongs to this cluster. Its earlier backups stay until they are pruned.\n"
                  : "The location already belongs to this cluster.\n"};
}

void report_flush(const backup::FlushSpan& span, Report& report) {
  const std::string time = backup::time_text(span.first_ms);
  report.fields["flushes"].push_back(time);
  if (!span.is_restore) {
    report.text += "FLUSHALL or FLUSHDB at " + time + "\n";
    return;
  }
  const bool ends = span.last_ms != backup::FlushSpan::kUnfinished;
  const std::string end = ends ? backup::time_text(span.last_ms + 1) : "";
  report.fields["restores"].push_back({{"started", time}, {"complete", ends ? Json(end) : Json()}});
  report.text +=
      "Restore or other load at " + time + (ends ? ", complete at " + end : ", not complete in the archive") + "\n";
}

Report run_verify(const GlobalOptions& options, const BackupArguments& arguments) {
  const auto result =
      backup::verify(*open_store(arguments.location, false), arguments.request.id, backup_progress(options));
  Report report{result.problems.empty(),
                {{"backups", result.backups},
                 {"segments", result.segments},
                 {"problems", result.problems},
                 {"flushes", Json::array()},
                 {"restores", Json::array()}},
                ""};
  for (const backup::FlushSpan& span : result.flushes) report_flush(span, report);
  for (const std::string& problem : result.problems) report.text += "Problem: " + printable(problem) + "\n";
  report.text += "Backups: " + std::to_string(result.backups) +
                 ", archive segments: " + std::to_string(result.segments) +
                 ", problems: " + std::to_string(result.problems.size()) + "\n";
  return report;
}

Report run_list(const GlobalOptions&, const BackupArguments& arguments) {
  const auto store = open_store(arguments.location, false);
  const backup::Catalog catalog(*store);
  if (!catalog.backups().empty() && catalog.backups().back().locked) catalog.require_keys();
  Json rows = Json::array();
  for (const backup::Backup& each : catalog.backups()) {
    rows.push_back(backup_row(each));
    const int64_t until_ms = catalog.recoverable_until(each);
    rows.back()["recoverable-until"] = until_ms == 0 ? Json() : Json(backup::time_text(until_ms));
  }
  std::vector<std::string> columns{"id", "time", "shards", "keys", "bytes", "recoverable-until", "error"};
  if (std::ranges::any_of(catalog.backups(), &backup::Backup::has_users)) columns.insert(columns.end() - 1, "users");
  if (catalog.generation() > 0) columns.insert(columns.end() - 1, "generation");
  const std::string text = table(rows, columns);
  return {true, {{"backups", rows}}, rows.empty() ? "There are no backups.\n" : text};
}

Report stop_archiving(const GlobalOptions& options, const BackupArguments& arguments) {
  FeedEndpoint source(options.server, arguments.source);
  backup::Subscription(source.client, std::string(backup::kArchiveSubscriber), 0, arguments.read).cancel();
  return {true, {}, "The cluster no longer keeps changes for an archive.\n"};
}

void archive_until_stopped(const GlobalOptions& options, const BackupArguments& arguments) {
  backup::Location location = arguments.location;
  location.outlasts_outage = wait_for_location;
  const auto store = open_store(location, true);
  store->list(backup::kBackupPrefix);  // a wrong location is reported even while the source is down
  FeedEndpoint source(options.server, arguments.source, wait_forever("source"));
  FeedEndpoint backup_source(options.server, arguments.source, wait_forever("backup's source"));
  const auto back_up = [&] {
    backup::Backup taken = take_backup(backup_source.client, json_transport(backup_source),
                                       *open_store(location, false), arguments.read, [](double, const std::string&) {});
    if (store->encrypts() && !taken.has_users) log_feed_event(kNoUsersWarning);
    announce_backup(backup_source.client, taken);
    return taken;
  };
  backup::Archiver archiver(source.client, *store, arguments.read, back_up, log_feed_event);
  retry_forever(source, "source", [&] { archiver.store_received(); });
  archiver.run(static_cast<int64_t>(arguments.interval_s * 1000));
}

Report run_archive(const GlobalOptions& options, const BackupArguments& arguments) try {
  if (arguments.stop) return stop_archiving(options, arguments);
  if (arguments.location.path.empty()) throw std::runtime_error("archive needs --to or --stop");
  archive_until_stopped(options, arguments);
  return {};
} catch (const backup::Interrupted&) {
  if (arguments.stop) throw;
  return {true, {}, "Stopped while waiting. The source keeps the changes that are not archived.\n"};
}

// --- arguments

// An unset shell variable must not select the newest state, or turn off encryption.
std::string reject_empty(const std::string& value) { return value.empty() ? "must not be empty" : ""; }

CLI::Option* add_location_options(CLI::App& command, const char* name, backup::Location& location) {
  CLI::Option* const path = command.add_option(name, location.path, "A directory, or s3://bucket/prefix");
  command.add_option("--s3-endpoint", location.s3_endpoint, "The URL of an S3-compatible service");
  command.add_option("--s3-region", location.s3_region, "The bucket's region");
  command.add_option("--key-file", location.key_file, "Encrypt and decrypt with the keys in this file")
      ->check(reject_empty);
  return path;
}

void add_retention_options(CLI::App& command, backup::Retention& retention) {
  command.add_option("--keep", retention.count, "Keep this many backups")->check(CLI::Range(1, 1'000'000));
  command.add_option("--keep-days", retention.days, "Keep what restores any time of this many days")
      ->check(CLI::Range(1, 1'000'000));
}

Action backup_action(Report (*run)(const GlobalOptions&, const BackupArguments&),
                     const std::function<void(BackupArguments&)>& declare) {
  const auto arguments = std::make_shared<BackupArguments>();
  declare(*arguments);
  return [run, arguments](const GlobalOptions& options) {
    const backup::Location& location = arguments->location;
    if (!location.path.starts_with("s3://") && !(location.s3_endpoint + location.s3_region).empty())
      throw std::runtime_error("--s3-endpoint and --s3-region need an s3:// location");
    backup::catch_stop_signals();
    return run(options, *arguments);
  };
}

}  // namespace

Action define_backup(CLI::App& command) {
  return backup_action(run_backup, [&](BackupArguments& arguments) {
    add_source_options(command, arguments.source, arguments.read);
    add_location_options(command, "--to", arguments.location)->required();
    add_retention_options(command, arguments.retention);
    command
        .add_option("--progress-timeout", arguments.progress_timeout_s, "Fail after this many seconds without progress")
        ->check(CLI::Range(1, 1'000'000))
        ->capture_default_str();
  });
}

Action define_restore(CLI::App& command) {
  return backup_action(run_restore, [&](BackupArguments& arguments) {
    add_location_options(command, "--from", arguments.location)->required();
    add_nodes_option(command, "--to", arguments.target)->required();
    command.add_option("--id", arguments.request.id, "The backup; by default the newest that fits")
        ->check(reject_empty);
    command
        .add_option("--until", arguments.request.until,
                    "Recover to just before this time (RFC 3339, Unix seconds, latest)")
        ->check(reject_empty);
    command.add_flag("--replace", arguments.request.replace,
                     "Delete the target's data; with --match, overwrite only the keys that are restored");
    command.add_flag(kAllowEvictionFlag, arguments.allow_eviction, kAllowEvictionHelp);
    command.add_flag("--rehearsal", arguments.is_rehearsal, "A trial: refuse the backed-up cluster, and a standby");
    arguments.users.define(command);
    command
        .add_option("--match", arguments.request.patterns,
                    "Bring back only these keys, while the target serves; may be repeated")
        ->allow_extra_args(false)
        ->check(reject_empty)
        ->excludes("--users", "--rehearsal");
  });
}

Action define_verify(CLI::App& command) {
  return backup_action(run_verify, [&](BackupArguments& arguments) {
    add_location_options(command, "location,--from", arguments.location)->required();
    command.add_option("--id", arguments.request.id, "Only this backup");
  });
}

Action define_list(CLI::App& command) {
  return backup_action(run_list, [&](BackupArguments& arguments) {
    add_location_options(command, "location,--from", arguments.location)->required();
  });
}

Action define_prune(CLI::App& command) {
  return backup_action(run_prune, [&](BackupArguments& arguments) {
    add_location_options(command, "location,--from", arguments.location)->required();
    add_retention_options(*command.add_option_group("Retention")->require_option(), arguments.retention);
  });
}

Action define_adopt(CLI::App& command) {
  return backup_action(run_adopt, [&](BackupArguments& arguments) {
    add_nodes_option(command, "--from", arguments.source);
    add_location_options(command, "--to", arguments.location)->required();
  });
}

Action define_archive(CLI::App& command) {
  return backup_action(run_archive, [&](BackupArguments& arguments) {
    add_source_options(command, arguments.source, arguments.read);
    CLI::Option* const to = add_location_options(command, "--to", arguments.location);
    command.add_option("--interval", arguments.interval_s, "Seconds between segments")
        ->check(CLI::Range(0.1, 3600.0))
        ->capture_default_str();
    command.add_flag("--stop", arguments.stop, "Tell the cluster that archiving has ended for good")
        ->excludes(to)
        ->excludes("--key-file");
  });
}

}  // namespace capstan::tools
