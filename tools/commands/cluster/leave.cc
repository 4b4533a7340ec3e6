// capstan-admin leave: CAPSTAN LEAVE, followed until the node is gone.
#include <algorithm>

#include "tools/commands/cluster/health_report.h"
#include "tools/commands/cluster/move_watcher.h"

namespace capstan::tools {
namespace {

struct LeaveArguments {
  std::string node;
  bool force = false;
  bool no_wait = false;
};

Report leave(const GlobalOptions& options, const LeaveArguments& arguments) {
  ServerConnection server(options.server);
  MoveWatcher watcher(options, server);
  std::vector<std::string> command{"CAPSTAN", "LEAVE", arguments.node};
  if (arguments.force) command.emplace_back("FORCE");
  server.call(command);
  const auto is_leaver = [&arguments](const Json& node) { return node.at("name") == arguments.node; };
  if (!arguments.no_wait) {
    watcher.wait([&is_leaver](ServerConnection& member, const Json& moves) {
      const Json nodes = member.call_for_rows({"CAPSTAN", "NODES"});
      return moves.empty() && std::none_of(nodes.begin(), nodes.end(), is_leaver);
    });
  }
  return with_problems({true,
                        {{"node", arguments.node}, {"finished", !arguments.no_wait}},
                        arguments.node + (arguments.no_wait ? " is leaving" : " has left") + " the cluster.\n"},
                       watcher.node());
}

}  // namespace

Action define_leave(CLI::App& command) {
  const auto arguments = std::make_shared<LeaveArguments>();
  command.add_option("node", arguments->node, "The node's name")->required();
  command.add_flag("--force", arguments->force, "Remove a dead node; writes that only it holds are lost");
  command.add_flag("--no-wait", arguments->no_wait, "Return once the cluster has accepted the change");
  return [arguments](const GlobalOptions& options) { return leave(options, *arguments); };
}

}  // namespace capstan::tools
