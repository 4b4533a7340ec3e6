// capstan-admin rebalance: CAPSTAN REBALANCE, followed until no replica moves.
#include "tools/commands/cluster/health_report.h"
#include "tools/commands/cluster/move_watcher.h"

namespace capstan::tools {
namespace {

Report rebalance(const GlobalOptions& options, bool wait) {
  ServerConnection server(options.server);
  MoveWatcher watcher(options, server);
  server.call({"CAPSTAN", "REBALANCE"});
  if (wait) watcher.wait([](ServerConnection&, const Json& moves) { return moves.empty(); });
  return with_problems({true, {{"finished", wait}}, wait ? "The cluster is balanced.\n" : "Rebalancing has started.\n"},
                       watcher.node());
}

}  // namespace

Action define_rebalance(CLI::App& command) {
  const auto no_wait = std::make_shared<bool>(false);
  command.add_flag("--no-wait", *no_wait, "Return once the cluster has accepted the change");
  return [no_wait](const GlobalOptions& options) { return rebalance(options, !*no_wait); };
}

}  // namespace capstan::tools
