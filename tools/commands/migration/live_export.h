// capstan-admin export --to: copies all data to a running Redis, and keeps it current until the cut-over
// (docs/reference/export.md). The parts are in export/.
#pragma once

#include "tools/commands/common/feed_endpoint.h"
#include "tools/commands/migration/control_socket.h"

namespace capstan::tools {

struct LiveExportOptions {
  std::vector<std::string> source;
  ConnectionOptions target;
  backup::ReadOptions read{.load_percent = 25};
  bool follow = false;
  bool fence = false;
  bool replace = false;
  bool force = false;
  bool skip_unsupported = false;
  bool dry_run = false;

  ToolName tool_name(const GlobalOptions& options) const { return {"export", options.server, target.address()}; }
};

Report run_live_export(const GlobalOptions& options, const LiveExportOptions& arguments);

}  // namespace capstan::tools
