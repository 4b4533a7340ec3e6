// The commands around a live export that copy nothing: export --finish, export --abort, and import --fallback.
#pragma once

#include "tools/commands/migration/live_export.h"

namespace capstan::tools {

// Makes the target usable as it is. It does not need the source.
Report finish_live_export(const GlobalOptions& options, const LiveExportOptions& arguments);
// Ends the export that follows on this machine, and the subscription. It does not need the target.
Report abort_live_export(const GlobalOptions& options, const LiveExportOptions& arguments);

// Throws if prepare_fallback() would fail.
void check_fallback(const ConnectionOptions& cluster, const ConnectionOptions& redis);
// Records that both sides are equal now. Precondition: !holds_writes(redis).
void prepare_fallback(const ConnectionOptions& cluster, const ConnectionOptions& redis);
// Whether the server answers reads, but keeps writes waiting in a CLIENT PAUSE.
bool holds_writes(const ConnectionOptions& redis);

}  // namespace capstan::tools
