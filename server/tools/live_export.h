// capstan-admin export --to: copies all data to a running Redis, and keeps it current until the cut-over
// (docs/export.md). The parts are in export/.
#pragma once

#include "server/tools/feed_endpoint.h"

namespace capstan::tools {

struct LiveExportOptions {
  std::vector<std::string> source;
  ConnectionOptions target;
  backup::ReadOptions read{.load_percent = 25};
  bool follow = false;
  bool replace = false;
  bool skip_unsupported = false;
  bool dry_run = false;
};

Report run_live_export(const GlobalOptions& options, const LiveExportOptions& arguments);
// Makes the target usable as it is. It does not need the source.
Report finish_live_export(const GlobalOptions& options, const LiveExportOptions& arguments, bool force);
// Ends the subscription. It does not need the target.
Report stop_live_export(const GlobalOptions& options, const LiveExportOptions& arguments);

// Throws if the server is the target of an unfinished export, and so has postponed TTLs.
void require_no_export(ServerConnection& server);
// For import --fallback. The first throws if the second would fail. The second records that both sides are equal now.
void check_fallback(const ConnectionOptions& cluster, const ConnectionOptions& redis);
void prepare_fallback(const ConnectionOptions& cluster, const ConnectionOptions& redis);

}  // namespace capstan::tools
