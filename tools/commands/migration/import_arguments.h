// The command line of capstan-admin import.
#pragma once

#include "tools/commands/common/subcommand.h"
#include "tools/commands/migration/control_socket.h"
#include "tools/import/sentinel_group.h"

namespace capstan::tools {

struct ImportArguments {
  std::string file;
  std::string source_address;  // with `master_name`, of a sentinel
  ConnectionOptions source;
  TlsArguments source_tls;
  std::string master_name;
  ConnectionOptions sentinel;
  TlsArguments sentinel_tls;
  bool follow = false;
  bool fallback = false;
  bool fence = false;
  bool move_clients = false;
  bool replace = false;
  bool merge = false;
  bool skip_unsupported = false;
  bool dry_run = false;
  bool online = false;
  bool allow_eviction = false;
  bool finish = false;
  bool cut_over = false;
  bool abort = false;
  bool force = false;

  // This object must not move afterwards.
  void define(CLI::App& command);

  // Identifies a live source, also after a failover by Sentinel. Empty without --from.
  std::string source_name() const {
    return master_name.empty() ? source_address : master_name + " at " + source_address;
  }
  ToolName tool_name(const GlobalOptions& options) const { return {"import", options.server, source_name()}; }
  // Returns nullopt without --sentinel.
  std::optional<SentinelGroup> find_group(const GlobalOptions& options) const;
  // For the address in --from, or the group's master.
  ConnectionOptions source_options(const GlobalOptions& options, const std::optional<SentinelGroup>& group) const;

 private:
  void define_source(CLI::App& command);
  void define_copy(CLI::App& command);
  void define_endings(CLI::App& command);
};

}  // namespace capstan::tools
