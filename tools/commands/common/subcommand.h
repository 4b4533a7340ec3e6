// The subcommands of capstan-admin. Each has its own file and a row in admin_main.cc.
#pragma once

#include <absl/strings/numbers.h>

#include <CLI/CLI.hpp>
#include <functional>
#include <string>

#include "tools/commands/common/output.h"
#include "tools/commands/common/tls_arguments.h"
#include "tools/connection/server_connection.h"

namespace capstan::tools {

struct GlobalOptions {
  ConnectionOptions server;
  TlsArguments tls;
  bool json = false;
};

struct Report {    // NOLINT(bugprone-exception-escape): Json's null constructor does not throw
  bool ok = true;  // decides the exit status
  Json fields;     // for --json
  std::string text;
};

// Throws if it cannot do its work.
using Action = std::function<Report(const GlobalOptions&)>;

inline constexpr const char* kForceHelp =
    "With --finish: keep incomplete data. Otherwise: overwrite what clients have written since a cut-over";

// For the import and the export.
inline constexpr const char* kUnfencedNote =
    "The source still takes writes, and the target will not get them. --fence prevents that.\n";

// Validates an option's value for ConnectionOptions::at().
inline std::string check_host_and_port(const std::string& address) {
  const size_t colon = address.rfind(':');
  int port = 0;
  const bool has_port = colon != std::string::npos && absl::SimpleAtoi(address.substr(colon + 1), &port);
  return has_port && port >= 1 && port <= UINT16_MAX ? "" : "expected HOST:PORT";
}

// Each declares its arguments, and returns the action that runs once they are parsed.
Action define_init(CLI::App& command);
Action define_status(CLI::App& command);
Action define_leave(CLI::App& command);
Action define_rebalance(CLI::App& command);
Action define_reshard(CLI::App& command);
Action define_repair(CLI::App& command);
Action define_backup(CLI::App& command);
Action define_restore(CLI::App& command);
Action define_verify(CLI::App& command);
Action define_list(CLI::App& command);
Action define_prune(CLI::App& command);
Action define_archive(CLI::App& command);
Action define_adopt(CLI::App& command);
Action define_standby(CLI::App& command);
Action define_changes(CLI::App& command);
Action define_import(CLI::App& command);
Action define_export(CLI::App& command);
Action define_compare(CLI::App& command);
Action define_self_test(CLI::App& command);
Action define_key(CLI::App& command);
Action define_slow_commands(CLI::App& command);
Action define_hot_keys(CLI::App& command);
Action define_large_keys(CLI::App& command);
Action define_safe_to_stop(CLI::App& command);
Action define_call(CLI::App& command);

}  // namespace capstan::tools
