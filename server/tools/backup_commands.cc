// The arguments and the output of backup, restore, verify, list, prune, archive and standby. backup/ does the work.
#include <iostream>

#include "base/clock.h"
#include "base/number_text.h"
#include "server/tools/backup/archiver.h"
#include "server/tools/backup/interrupt.h"
#include "server/tools/backup/restore.h"
#include "server/tools/backup/standby_link.h"
#include "server/tools/backup/take_backup.h"
#include "server/tools/backup/verify.h"
#include "server/tools/failover_connection.h"
#include "server/tools/subcommand.h"

namespace capstan::tools {
namespace {

struct BackupArguments {
  std::vector<std::string> source;
  std::vector<std::string> target;
  std::string target_user;
  std::string target_password;
  TlsArguments target_tls;
  backup::Location location;
  backup::ReadOptions read;
  backup::Retention retention;
  std::string id;
  std::string until;
  double interval_s = 10;
  bool replace = false;
  bool stop = false;
};

struct FeedEndpoint {
  FeedEndpoint(const ConnectionOptions& options, const std::vector<std::string>& addresses)
      : connection(options, addresses), client([this](const auto& command) { return connection.call(command); }) {}

  FailoverConnection connection;
  backup::FeedClient client;
};

void log_feed_event(const std::string& line) {
  std::cerr << backup::time_text(wall_ms()) + " " + printable(line) + "\n";
}

void retry_forever(FeedEndpoint& endpoint, const char* side, const std::function<void()>& meanwhile) {
  endpoint.connection.on_failure([side, meanwhile](const std::string& error, bool first) {
    if (first) log_feed_event(std::string("waiting for the ") + side + ": " + error);
    meanwhile();
  });
}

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

Report run_standby(const GlobalOptions& options, const BackupArguments& arguments) {
  ConnectionOptions target_options = options.server;
  if (!arguments.target_user.empty()) target_options.user = arguments.target_user;
  if (!arguments.target_password.empty()) target_options.password = arguments.target_password;
  if (arguments.target_tls.given()) target_options.tls = arguments.target_tls.load();
  FeedEndpoint source(options.server, arguments.source);
  FeedEndpoint target(target_options, arguments.target);
  backup::StandbyLink link(source.client, target.client, arguments.read, log_feed_event);
  retry_forever(source, "source", [&] { link.check_target(); });
  retry_forever(target, "standby", [] {});
  try {
    link.run();
  } catch (const backup::Promoted&) {
    link.unsubscribe();
    return {true, {{"promoted", true}}, "The standby has been promoted.\n"};
  } catch (const backup::Interrupted&) {
    return {true, {{"promoted", false}}, "Stopped. The target is still a standby.\n"};
  }
}

// --- arguments

CLI::Option* add_nodes_option(CLI::App& command, const char* name, std::vector<std::string>& addresses) {
  const auto check = [](const std::string& address) -> std::string {
    const size_t colon = address.rfind(':');
    const int64_t port = colon == std::string::npos ? 0 : parse_integer(address.substr(colon + 1)).value_or(0);
    return colon > 0 && port >= 1 && port <= 65535 ? "" : "expected host:port";
  };
  return command.add_option(name, addresses, "Nodes of the cluster: host:port[,host:port...]")
      ->delimiter(',')
      ->check(check);
}

CLI::Option* add_location_options(CLI::App& command, const char* name, backup::Location& location) {
  CLI::Option* const path = command.add_option(name, location.path, "A directory, or s3://bucket/prefix");
  command.add_option("--s3-endpoint", location.s3_endpoint, "The URL of an S3-compatible service");
  command.add_option("--s3-region", location.s3_region, "The bucket's region");
  return path;
}

void add_source_options(CLI::App& command, BackupArguments& arguments) {
  add_nodes_option(command, "--from", arguments.source);
  command.add_option("--buffer-mb", arguments.read.buffer_mb, "The most memory for unread changes on a source node")
      ->check(CLI::Range(1, 1 << 20))
      ->capture_default_str();
  command.add_option("--load-percent", arguments.read.load_percent, "The share of a server thread that copying takes")
      ->check(CLI::Range(1, 100))
      ->capture_default_str();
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
    add_source_options(command, arguments);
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
    add_source_options(command, arguments);
    CLI::Option* const to = add_location_options(command, "--to", arguments.location);
    command.add_option("--interval", arguments.interval_s, "Seconds between segments")
        ->check(CLI::Range(0.1, 3600.0))
        ->capture_default_str();
    command.add_flag("--stop", arguments.stop, "Tell the cluster that archiving has ended for good")->excludes(to);
  });
}

Action define_standby(CLI::App& command) {
  return backup_action(run_standby, [&](BackupArguments& arguments) {
    add_source_options(command, arguments);
    add_nodes_option(command, "--to", arguments.target)->required();
    command.add_option("--to-user", arguments.target_user, "The user name at the standby, if it differs");
    command.add_option("--to-pass", arguments.target_password, "The password at the standby, if it differs")
        ->envname("STANDBY_AUTH");
    arguments.target_tls.define(command, "--to-");
  });
}

}  // namespace capstan::tools
