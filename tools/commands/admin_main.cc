// capstan-admin: administers a running cluster through any of its nodes (docs/reference/admin.md).
#include <algorithm>
#include <cmath>
#include <csignal>
#include <iostream>
#include <map>
#include <span>

#include "base/command_line.h"
#include "base/text_file.h"
#include "base/version.h"
#include "tools/commands/common/option_file.h"
#include "tools/commands/common/subcommand.h"
#include "tools/connection/reply_error.h"

namespace capstan::tools {
namespace {

constexpr int kExitFailure = 1;
constexpr int kExitUsage = 2;

struct Subcommand {
  const char* name;
  const char* summary;
  Action (*define)(CLI::App&);
  bool prints_json_lines = false;  // with or without --json
};

constexpr Subcommand kSubcommands[] = {
    {"init", "Write the configuration, secrets and certificates of a secure cluster", define_init},
    {"status", "Show the nodes, the shards and the moves in progress", define_status},
    {"leave", "Move a node's replicas away, then remove it from the cluster", define_leave},
    {"rebalance", "Remove all pins, and spread the replicas over the nodes", define_rebalance},
    {"reshard", "Split or merge shards until there are as many as wanted", define_reshard},
    {"repair", "Compare the replicas of each shard, and repair differences", define_repair},
    {"backup", "Write a backup of a running cluster", define_backup},
    {"restore", "Load a backup, or recover to a point in time", define_restore},
    {"verify", "Check backups and the archive for damage and gaps", define_verify},
    {"list", "List backups and the times that they can recover", define_list},
    {"prune", "Delete old backups and archive segments", define_prune},
    {"archive", "Copy all changes continuously, for point-in-time recovery", define_archive},
    {"adopt", "Let a cluster take over the location of the one that it replaces", define_adopt},
    {"standby", "Keep a read-only cluster up to date with another", define_standby},
    {"changes", "Print the changes to keys, one JSON line per transaction", define_changes, true},
    {"import", "Load an RDB file, or copy a live Redis", define_import},
    {"export", "Write all data to an RDB file, or to a running Redis", define_export},
    {"compare", "List the keys that differ from those of another server", define_compare},
    {"self-test", "Write and read temporary keys through every node at every level", define_self_test},
    {"key", "Show a key on each of its replicas", define_key},
    {"slow-commands", "Show the slowest recent commands of all nodes", define_slow_commands},
    {"hot-keys", "Show the keys that clients use most", define_hot_keys},
    {"large-keys", "Scan for the largest keys", define_large_keys},
    {"safe-to-stop", "Wait until a node can be stopped without losing a majority", define_safe_to_stop},
    {"call", "Send one command, and print its reply", define_call},
};

// The documented users of the first six lack INFO, and the attempt would appear in ACL LOG. Either side of `compare`
// may be a Redis, and its own INFO checks both. `call` works with any release.
constexpr std::string_view kWithoutReleaseCheck[] = {"changes",   "hot-keys",      "large-keys", "leave",
                                                     "rebalance", "slow-commands", "compare",    "call"};

void define_global_options(CLI::App& app, GlobalOptions& options) {
  app.set_help_flag("--help", "Show this help");
  app.set_help_all_flag("--help-all", "Show the options of all subcommands too");
  app.set_version_flag("--version", "capstan-admin " + std::string(kCapstanVersion), "Show the version");
  app.add_option("-h,--host", options.server.host, "Any node of the cluster")->capture_default_str();
  app.add_option("-p,--port", options.server.port, "Its client port")
      ->check(CLI::Range(1, 65535))
      ->capture_default_str();
  app.add_option("-a,--pass", options.server.password, "The password")->envname("REDISCLI_AUTH");
  app.add_option("--user", options.server.user, "The user name");
  app.add_option("--timeout", options.server.timeout_s, "Seconds to wait for a connection or a reply")
      ->check(CLI::Range(1, 86'400))
      ->capture_default_str();
  options.tls.define(app, "--");
  app.add_flag("--json", options.json, "Print one JSON object instead of tables");
}

// CLI11 reads an integer with a leading zero as octal, and an empty one as 0.
std::string make_decimal(std::string& text) {
  const size_t first = text.find_first_of("0123456789");
  if (first == std::string::npos) return "expected a whole number";
  const size_t end = std::min(text.find_first_not_of("0123456789", first), text.size());
  text.erase(first, std::min(text.find_first_not_of('0', first), end - 1) - first);
  return "";
}

// CLI::Range lets NaN pass.
std::string check_not_nan(const std::string& text) {
  return std::isnan(std::strtod(text.c_str(), nullptr)) ? "expected a number" : "";
}

void add_number_checks(CLI::App& app) {
  for (CLI::Option* const option : app.get_options()) {
    const std::string type = option->get_type_name();
    if (type.starts_with("INT") || type.starts_with("UINT")) option->transform(CLI::Validator(make_decimal, ""));
    if (type.starts_with("FLOAT")) option->check(check_not_nan);
  }
  for (CLI::App* const command : app.get_subcommands([](CLI::App*) { return true; })) add_number_checks(*command);
}

// Only those of the command line: a password in the environment is no mistake.
void reject_connection_options(const CLI::App& app) {
  for (const CLI::Option* const option : app.parse_order()) {
    if (option->get_name() != "--json")
      throw CLI::ValidationError("init connects to no server, and takes no " + option->get_name());
  }
}

// `file` is nullptr if the action takes no defaults from it.
int run_action(const Action& action, GlobalOptions& options, OptionFile* file) {
  Report report;
  try {
    if (file != nullptr) file->apply();
    options.server.tls = options.tls.load();
    if (file != nullptr) options.server = file->choose_node(options.server);
    report = action(options);
  } catch (const std::exception& error) {
    report = {false, {{"error", error.what()}}, ""};
    std::cerr << "capstan-admin: " << printable(error.what()) << '\n';
    if (file != nullptr && dynamic_cast<const ConnectionError*>(&error) != nullptr) std::cerr << file->hint();
    if (is_reply_error(error, ErrorKind::kDenied) || is_reply_error(error, ErrorKind::kKeyDenied))
      std::cerr << "Give the user that permission with ACL SETUSER, or log in as another user.\n";
  }
  report.fields["ok"] = report.ok;
  std::cout << (options.json ? json_text(report.fields) + "\n" : report.text) << std::flush;
  return report.ok && std::cout ? 0 : kExitFailure;
}

// The word after a misspelt option may be a password, and CLI11's own messages would quote it.
int report_usage(const CLI::App& app, const CLI::ParseError& error) {
  const std::vector<std::string> unknown = app.remaining(true);
  if (error.get_exit_code() == 0 || unknown.empty()) return app.exit(error) == 0 ? 0 : kExitUsage;
  app.exit(CLI::ExtrasError(std::vector{without_value(unknown.front())}));
  return kExitUsage;
}

// A password is a whole argument, or the end of one as in -aWORD and --pass=WORD.
void hide_passwords(const CLI::App& app, std::span<char*> arguments) {
  for (const CLI::Option* const option : app.parse_order()) {
    if (!option->get_name().ends_with("-pass")) continue;
    for (const std::string& password : option->results()) {
      for (const std::string_view argument : arguments) {
        if (argument == password || argument == "-a" + password || argument == option->get_name() + '=' + password)
          hide_from_process_list(argument.substr(argument.size() - password.size()));
      }
    }
  }
  for (const CLI::App* const command : app.get_subcommands()) hide_passwords(*command, arguments);
}

int run(int argc, char** argv) {
  CLI::App app("Sets up and administers a Capstan cluster.", "capstan-admin");
  GlobalOptions options;
  define_global_options(app, options);
  OptionFile file(app);
  app.require_subcommand(1);
  std::map<const CLI::App*, std::pair<Action, bool>> actions;
  for (const Subcommand& subcommand : kSubcommands) {
    CLI::App* const command = app.add_subcommand(subcommand.name, subcommand.summary);
    actions[command] = {subcommand.define(*command), subcommand.prints_json_lines};
    // Last, because newer CLI11 then counts the global options among the subcommand's.
    command->fallthrough(!command->get_prefix_command());
  }
  add_number_checks(app);
  try {
    app.parse(argc, argv);
    if (app.got_subcommand("init")) reject_connection_options(app);
  } catch (const CLI::ParseError& error) {
    return report_usage(app, error);
  }
  hide_passwords(app, {argv + 1, argv + argc});
  options.server.checks_release = !std::ranges::contains(kWithoutReleaseCheck, app.get_subcommands()[0]->get_name());
  const auto& [action, prints_json_lines] = actions.at(app.get_subcommands().front());
  options.json &= !prints_json_lines;
  return run_action(action, options, app.got_subcommand("init") ? nullptr : &file);
}

}  // namespace
}  // namespace capstan::tools

int main(int argc, char** argv) try {
  std::signal(SIGPIPE, SIG_IGN);
  return capstan::tools::run(argc, argv);
} catch (const std::exception& error) {
  std::cerr << "capstan-admin: " << error.what() << '\n';
  return capstan::tools::kExitFailure;
}
