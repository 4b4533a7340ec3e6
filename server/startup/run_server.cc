#include "server/startup/run_server.h"

#include <absl/strings/str_cat.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/command_line.h"
#include "base/version.h"
#include "server/admin/health/node_monitor.h"
#include "server/admin/manual/pages.h"
#include "server/config/cluster_port.h"
#include "server/config/config.h"
#include "server/config/configured_users.h"
#include "server/config/memory_plan.h"
#include "server/config/tls_contexts.h"
#include "server/node/membership/sole_founder.h"
#include "server/node/node.h"
#include "server/process/crash_report.h"
#include "server/process/log.h"
#include "server/process/machine_memory.h"
#include "server/process/memory_use.h"
#include "server/process/rejoin.h"
#include "server/process/restart.h"
#include "server/process/socket_group.h"
#include "server/startup/redis_files.h"
#include "server/startup/renamed_commands.h"
#include "server/startup/sentinel_hint.h"
#include "server/table/command.h"

namespace capstan {
namespace {

constexpr std::string_view kUsage =
    "usage: capstan-server [file] [--directive value ...] ...\n"
    "       capstan-server --check-config [file] [--directive value ...] ...\n"
    "       capstan-server [file] ... --force-new-cluster[=survivor,...]   (see docs/guide/recovery.md)\n"
    "       capstan-server -v | --version\n"
    "       capstan-server -h | --help\n"
    "       capstan-server --print-compatibility\n"
    "\n"
    "Directives are those of redis.conf and some of our own; conf/capstan.conf explains them all. For example:\n"
    "       capstan-server\n"
    "       capstan-server --port 7001 --dir d1 --appendfsync always\n"
    "       capstan-server /etc/capstan/capstan.conf --loglevel warning\n"
    "       capstan-server --consistency '\"cache:*\" eventual w=1'\n";

// Shell completion reads these lines, and the other directives from --print-compatibility.
std::string further_flags() {
  std::string text = "\nThese flags have no value in CONFIG GET:\n";
  const auto add = [&text](std::string_view name, std::string_view suffix) {
    text.append("       --").append(name).append(suffix).append("\n");
  };
  for (const Directive& directive : all_directives()) {
    if (directive.means_nothing()) continue;
    if (directive.has(kHidden)) add(directive.name, "");
    if (directive.has(kSecret)) add(directive.name, "-file");
  }
  for (const std::string_view name : {"cluster-secret", "cluster-previous-secret"}) {
    add(name, "");
    add(name, "-file");
  }
  return text;
}

int fail(const std::string& message) {
  std::fprintf(stderr, "capstan-server: %s\n", message.c_str());
  if (message.ends_with(std::strerror(EACCES)) && message.contains('/')) {
    std::fprintf(stderr,
                 "The server runs as user %u and group %u. Run it as the owner of that folder, or change the owner "
                 "with chown -R %u:%u FOLDER. In a container, mount a folder of the host that has this owner.\n",
                 geteuid(), getegid(), geteuid(), getegid());
  }
  return EXIT_FAILURE;
}

// Renames commands, and returns the warnings about the configuration.
Result<std::vector<std::string>> prepare_commands(const Configuration& configuration, const Settings& settings) {
  Result<std::vector<std::string>> renamed = rename_commands(settings);
  if (!renamed) return renamed;
  std::vector<std::string> warnings = std::move(*renamed);
  const auto warn_of = [&warnings](const std::string& heading, const auto& names) {
    std::string list;
    for (const auto& name : names) list.append(list.empty() ? "" : ", ").append(name);
    if (!list.empty()) warnings.push_back(heading + list);
  };
  warn_of("directives that have no meaning here (see docs/reference/directives.md): ", configuration.without_meaning());
  warn_of("sentinel options that have no effect (see docs/reference/sentinel.md): ",
          configuration.unused_sentinel_options());
  warn_of("ignored environment variables: ", configuration.ignored_variables());
  return warnings;
}

Result<> check_listeners(const Settings& settings) {
  const bool listens = (settings.port | settings.redirect_port | settings.sentinel_port | settings.http_port) != 0 ||
                       settings.has_tls_port() || !settings.unix_socket.empty() || settings.cluster;
  return listens ? Result<>() : Error{ErrorCode::kInvalid, "port is 0, and no other port or unixsocket is set"};
}

// With tiny keys, the eviction index takes up to half of maxmemory.
std::optional<std::string> memory_warning(const Settings& settings) {
  const uint64_t index = settings.eviction.evicts() ? settings.eviction.max_bytes / 2 : 0;
  const uint64_t rest = plan_memory(settings).total() - settings.cache_memory;
  const uint64_t needed = settings.cache_memory + index + rest;
  if (needed <= settings.machine_memory) return std::nullopt;
  return absl::StrCat(
      "with small keys this node may need ", needed >> 20, " MiB of memory, but has ", settings.machine_memory >> 20,
      ": ", settings.cache_memory >> 20, " for cache-memory, up to ", index >> 20,
      " to index the keys within maxmemory, and ", rest >> 20,
      " for flushes, logs and buffers. Give it more, or lower cache-memory or maxmemory",
      2 * settings.dirty_memory > settings.cache_memory ? ", and dirty-memory, which counts twice" : "");
}

// Reads the configuration and the files that it names. The error has a line for each mistake.
Result<Settings> read_settings(const std::vector<std::string_view>& words, Configuration& configuration,
                               std::vector<std::string>& warnings) try {
  std::string errors;
  const auto passes = [&errors](const auto& result) {
    if (!result) errors.append(errors.empty() ? "" : "\n").append(result.error().message);
    return result.ok();
  };
  passes(configuration.read_arguments(words, environ));
  Result<Settings> settings = configuration.settings(available_memory_bytes());
  if (passes(settings)) {
    passes(check_listeners(*settings));
    passes(check_cluster_port(*settings));
    if (!settings->unix_socket.empty()) passes(find_socket_group(settings->unix_socket_group));
    passes(load_tls(*settings));
    if (auto prepared = prepare_commands(configuration, *settings); passes(prepared)) warnings = std::move(*prepared);
    passes(read_configured_users(*settings));
  }
  if (!errors.empty()) return Error{ErrorCode::kInvalid, errors};
  if (const Result<> valid = settings->tls_contexts->check_validity_periods(); !valid)
    warnings.push_back(valid.error().message);
  if (const std::optional<std::string> hint = sentinel_hint(*settings)) warnings.push_back(*hint);
  if (const std::optional<std::string> lack = memory_warning(*settings)) warnings.push_back(*lack);
  return settings;
} catch (const std::exception& failure) {
  return Error{ErrorCode::kInvalid, failure.what()};
}

int report_valid(const std::vector<std::string>& warnings) {
  for (const std::string& warning : warnings) std::fprintf(stderr, "warning: %s\n", warning.c_str());
  std::puts("the configuration is valid");
  return EXIT_SUCCESS;
}

// sd_notify(3): tells systemd that the service is up.
void notify_supervisor() {
  const char* const path = std::getenv("NOTIFY_SOCKET");
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  if (path == nullptr || std::strlen(path) >= sizeof address.sun_path) return;
  std::strcpy(address.sun_path, path);
  if (address.sun_path[0] == '@') address.sun_path[0] = '\0';  // an abstract name
  const int descriptor = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (descriptor < 0) return;
  constexpr std::string_view kReady = "READY=1\n";
  const auto size = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + std::strlen(path));
  if (sendto(descriptor, kReady.data(), kReady.size(), MSG_NOSIGNAL, reinterpret_cast<sockaddr*>(&address), size) < 0) {
    log_warning("systemd could not be told that the server is ready");
  }
  close(descriptor);
}

// The process's number in a file, as long as the server runs.
class PidFile {
 public:
  explicit PidFile(std::string path) : path_(std::move(path)) {
    if (path_.empty()) return;
    std::ofstream file(path_);
    file << getpid() << '\n';
    if (!file.flush()) log_warning("cannot write the pid file " + path_);
  }
  ~PidFile() {
    if (!path_.empty()) unlink(path_.c_str());
  }
  PidFile(const PidFile&) = delete;
  PidFile& operator=(const PidFile&) = delete;

 private:
  std::string path_;
};

// An exception during the start, as for an unreadable directory, is an error and no crash.
Result<std::unique_ptr<Node>> open_node(const SettingsSnapshot& settings, NodeEnvironment& environment) try {
  return Node::open(settings, environment);
} catch (const std::exception& failure) {
  return Error{ErrorCode::kInvalid, failure.what()};
}

// Searches the table, because an internal command is none of its rows.
CommandName name_for_crash_report(const CommandSpec& spec) {
  for (const CommandSpec* const container : all_commands()) {
    for (const CommandSpec& subcommand : container->subcommands) {
      if (&subcommand == &spec) return {container->name, spec.name};
    }
  }
  return {"", spec.name};
}

// Whoever reads only the log, and whoever sees only the terminal, shall know.
int log_and_fail(const Settings& settings, const Error& error) {
  if (!settings.log_file.empty() || settings.syslog.enabled) log_warning(error.message);
  return fail(error.message);
}

// These refusals have to reach the terminal, which a daemon leaves before it opens its directory.
Result<> check_first_start(const Settings& settings) {
  const Result<> checked = check_redis_files(settings);
  return checked && settings.daemonize ? check_sole_founder(settings) : checked;
}

int run(const std::vector<std::string>& warnings, const SettingsSnapshot& settings,
        const ClusterSecretFiles& secret_files) {
  for (const std::string& warning : warnings) log_warning(warning);
  NodeEnvironment environment;
  const Result<std::unique_ptr<Node>> node = open_node(settings, environment);
  if (!node) return log_and_fail(*settings, node.error());
  if (Peers* const peers = node.value()->peers()) peers->set_secret_files(secret_files);
  const PidFile pid_file(settings->pid_file);
  if (settings->supervised) notify_supervisor();
  health::NodeMonitor monitor(*node.value());
  node.value()->set_observer(monitor);
  const Result<> served = node.value()->run();
  if (served && node.value()->wants_restart()) return log_and_fail(*settings, restart_process());
  return served ? EXIT_SUCCESS : log_and_fail(*settings, served.error());
}

// Removes --force-new-cluster[=name,…] from the words, and returns the names.
std::optional<std::vector<std::string>> take_forced_survivors(std::vector<std::string_view>& words) {
  constexpr std::string_view kFlag = "--force-new-cluster";
  const auto flag =
      std::find_if(words.begin(), words.end(), [&](auto word) { return word.substr(0, word.find('=')) == kFlag; });
  if (flag == words.end()) return std::nullopt;
  std::vector<std::string> names;
  for (std::string_view rest = flag->substr(kFlag.size()); !rest.empty(); rest.remove_prefix(names.back().size())) {
    rest.remove_prefix(1);
    names.emplace_back(rest.substr(0, rest.find(',')));
  }
  words.erase(flag);
  return names;
}

// The first process of a container gets only the signals that it handles. Until the node installs its own handlers, as
// during recovery or while it waits to join, these stand in for the default action.
void exit_on_stop_signals() {
  constexpr int kKilledBySignal = 128;
  for (const int each : {SIGTERM, SIGINT}) std::signal(each, [](int number) { _exit(kKilledBySignal + number); });
}

int serve(std::vector<std::string_view> words) {
  if (getpid() == 1) exit_on_stop_signals();
  const bool only_checks = std::erase(words, "--check-config") > 0;
  const auto forced_survivors = take_forced_survivors(words);
  std::vector<std::string> warnings;
  Configuration configuration;
  Result<Settings> settings = read_settings(words, configuration, warnings);
  if (!settings) return fail(settings.error().message);
  settings->forced_survivors = forced_survivors;
  if (only_checks) return report_valid(warnings);
  // The log file may lie in it.
  if (const Result<> made = create_durable_directory(settings->directory); !made) return fail(made.error().message);
  const Result<> logging = open_log(settings->log_file, settings->log_format, settings->syslog);
  if (!logging) return fail(logging.error().message);
  set_log_level(settings->log_level);
  set_log_hides_keys(settings->hides_keys_in_log);
  if (const Result<> checked = check_first_start(*settings); !checked) return log_and_fail(*settings, checked.error());
  install_crash_report(name_for_crash_report);
  enable_restart(words);
  enable_rejoin(settings->directory);
  if (settings->daemonize && !has_restarted() && daemon(1, 0) != 0) return fail("cannot go to the background");
  set_background_purge(settings->background_purge);
  std::signal(SIGHUP, SIG_IGN);  // the terminal that it was started from may go
  return run(warnings, std::make_shared<Settings>(settings.value()), configuration.cluster_secret_files());
}

}  // namespace

int run_server(const std::vector<std::string_view>& words) {
  if (words.size() == 1 && (words[0] == "-v" || words[0] == "--version")) {
    std::printf("Capstan server v=%s (commands of Redis %s)\n", kCapstanVersion.data(), kRedisVersion.data());
    return EXIT_SUCCESS;
  }
  if (words.size() == 1 && (words[0] == "-h" || words[0] == "--help")) {
    std::fputs(kUsage.data(), stdout);
    std::fputs(further_flags().c_str(), stdout);
    return EXIT_SUCCESS;
  }
  if (words.size() == 1 && words[0] == "--print-compatibility") {
    const std::string text =
        manual::compatibility_page() + '\n' + manual::commands_page() + '\n' + manual::directive_names();
    std::fputs(text.c_str(), stdout);
    return EXIT_SUCCESS;
  }
  const std::vector<std::string> copies(words.begin(), words.end());
  for (const std::string_view secret : secret_arguments(words)) hide_from_process_list(secret);
  return serve({copies.begin(), copies.end()});
}

}  // namespace capstan
