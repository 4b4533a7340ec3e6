// The arguments and the output of backup, restore, verify, list, prune and archive. backup/ does the work.
#include "server/tools/backup/archiver.h"
#include "server/tools/backup/interrupt.h"
#include "server/tools/backup/restore.h"
#include "server/tools/backup/take_backup.h"
#include "server/tools/backup/verify.h"
#include "server/tools/feed_endpoint.h"
#include "server/tools/subcommand.h"

namespace capstan::tools {
namespace {

struct BackupArguments {
  std::vector<std::string> source;
  std::vector<std::string> target;
  backup::Location location;
  backup::ReadOptions read;
  backup::Retention retention;
  std::string id;
  std::string until;
  double interval_s = 10;
  bool replace = false;
  bool stop = false;
};

backup::Progress backup_progress(const GlobalOptions& options) {
  return [bar = std::make_shared<ProgressBar>(!options.json)](double fraction, const std::string& detail) {
    bar->show(std::min(fraction, 1.0), detail);
  };
}

Json backup_row(const backup::Backup& each) {
  if (!each.damage.empty()) return {{"id", each.id}, {"error", each.damage}};
  return {{"id", each.id},
          {"time", backup::time_text(each.manifest.finished_ms)},
          {"shards", each.manifest.shards},
          {"keys", each.manifest.keys},
          {"bytes", each.bytes}};
}

// --- actions

Report run_prune(const GlobalOptions&, const BackupArguments& arguments) {
  const auto deleted = backup::Catalog(*open_store(arguments.location, false)).prune(arguments.retention);
  Report report{true, {{"deleted", deleted}}, ""};
  for (const std::string& id : deleted) report.text += "Deleted backup " + id + ".\n";
  return report;
}

Report run_backup(const GlobalOptions& options, const BackupArguments& arguments) {
  FeedEndpoint source(options.server, arguments.source);
  const auto store = open_store(arguments.location, true);
  const backup::Backup taken = take_backup(source.client, *store, arguments.read, backup_progress(options));
  const bool prunes = arguments.retention.count != 0 || arguments.retention.days != 0;
  Report report = prunes ? run_prune(options, arguments) : Report();
  report.fields.update(backup_row(taken));
  report.text += "Backup " + taken.id + " is complete: " + std::to_string(taken.manifest.keys) + " keys, " +
                 std::to_string(taken.bytes) + " bytes.\n";
  return report;
}

Report run_restore(const GlobalOptions& options, const BackupArguments& arguments) {
  const auto store = open_store(arguments.location, false);
  const backup::RecoveryPlan plan = plan_recovery(backup::Catalog(*store), arguments.id, arguments.until);
  FeedEndpoint target(options.server, arguments.target);
  backup::restore(*store, plan, target.client, arguments.replace, backup_progress(options));
  const std::string time = backup::time_text(std::max(plan.until_ms, plan.backup.manifest.finished_ms));
  return {true,
          {{"id", plan.backup.id}, {"time", time}},
          "Restored the state of " + time + " from backup " + plan.backup.id + ".\n"};
}

Report run_verify(const GlobalOptions& options, const BackupArguments& arguments) {
  const auto result = backup::verify(*open_store(arguments.location, false), arguments.id, backup_progress(options));
  Report report{result.problems.empty(),
                {{"backups", result.backups},
                 {"segments", result.segments},
                 {"problems", result.problems},
                 {"flushes", Json::array()}},
                ""};
  for (const int64_t time_ms : result.flush_times_ms) {
    report.fields["flushes"].push_back(backup::time_text(time_ms));
    report.text += "FLUSHALL or FLUSHDB at " + backup::time_text(time_ms) + "\n";
  }
  for (const std::string& problem : result.problems) report.text += "Problem: " + printable(problem) + "\n";
  report.text += "Backups: " + std::to_string(result.backups) +
                 ", archive segments: " + std::to_string(result.segments) +
                 ", problems: " + std::to_string(result.problems.size()) + "\n";
  return report;
}

Report run_list(const GlobalOptions&, const BackupArguments& arguments) {
  const auto store = open_store(arguments.location, false);
  const backup::Catalog catalog(*store);
  Json rows = Json::array();
  for (const backup::Backup& each : catalog.backups()) {
    rows.push_back(backup_row(each));
    const int64_t until_ms = catalog.recoverable_until(each);
    rows.back()["recoverable-until"] = until_ms == 0 ? Json() : Json(backup::time_text(until_ms));
  }
  const std::string text = table(rows, {"id", "time", "shards", "keys", "bytes", "recoverable-until", "error"});
  return {true, {{"backups", rows}}, rows.empty() ? "There are no backups.\n" : text};
}

Report run_archive(const GlobalOptions& options, const BackupArguments& arguments) {
  if (!arguments.stop && arguments.location.path.empty()) throw std::runtime_error("archive needs --to or --stop");
  FeedEndpoint source(options.server, arguments.source);
  if (arguments.stop) {
    backup::Subscription(source.client, std::string(backup::kArchiveSubscriber), 0, arguments.read).cancel();
    return {true, {}, "The cluster no longer keeps changes for an archive.\n"};
  }
  FeedEndpoint backup_source(options.server, arguments.source);
  retry_forever(backup_source, "backup's source", [] {});
  const auto back_up = [&] {
    return take_backup(backup_source.client, *open_store(arguments.location, false), arguments.read,
                       [](double, const std::string&) {});
  };
  const auto store = open_store(arguments.location, true);
  backup::Archiver archiver(source.client, *store, arguments.read, back_up, log_feed_event);
  retry_forever(source, "source", [&] { archiver.store_received(); });
  archiver.run(static_cast<int64_t>(arguments.interval_s * 1000));
  return {};
}

// --- arguments

CLI::Option* add_location_options(CLI::App& command, const char* name, backup::Location& location) {
  CLI::Option* const path = command.add_option(name, location.path, "A directory, or s3://bucket/prefix");
  command.add_option("--s3-endpoint", location.s3_endpoint, "The URL of an S3-compatible service");
  command.add_option("--s3-region", location.s3_region, "The bucket's region");
  return path;
}

void add_retention_options(CLI::App& command, backup::Retention& retention) {
  command.add_option("--keep", retention.count, "Keep this many backups")->check(CLI::Range(1, 1'000'000));
  command.add_option("--keep-days", retention.days, "Keep what restores any time of this many days")
      ->check(CLI::Range(1, 1'000'000));
}

// An unset shell variable must not select the newest state.
std::string reject_empty(const std::string& value) { return value.empty() ? "must not be empty" : ""; }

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
  });
}

Action define_restore(CLI::App& command) {
  return backup_action(run_restore, [&](BackupArguments& arguments) {
    add_location_options(command, "--from", arguments.location)->required();
    add_nodes_option(command, "--to", arguments.target)->required();
    command.add_option("--id", arguments.id, "The backup; by default the newest that fits")->check(reject_empty);
    command.add_option("--until", arguments.until, "Recover to just before this time (RFC 3339, Unix seconds, latest)")
        ->check(reject_empty);
    command.add_flag("--replace", arguments.replace, "Delete the target's data");
  });
}

Action define_verify(CLI::App& command) {
  return backup_action(run_verify, [&](BackupArguments& arguments) {
    add_location_options(command, "location,--from", arguments.location)->required();
    command.add_option("--id", arguments.id, "Only this backup");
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

Action define_archive(CLI::App& command) {
  return backup_action(run_archive, [&](BackupArguments& arguments) {
    add_source_options(command, arguments.source, arguments.read);
    CLI::Option* const to = add_location_options(command, "--to", arguments.location);
    command.add_option("--interval", arguments.interval_s, "Seconds between segments")
        ->check(CLI::Range(0.1, 3600.0))
        ->capture_default_str();
    command.add_flag("--stop", arguments.stop, "Tell the cluster that archiving has ended for good")->excludes(to);
  });
}

}  // namespace capstan::tools
