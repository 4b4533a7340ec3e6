#include "server/commands/data/json/families.h"

#include <vector>

#include "server/commands/data/common/help.h"
#include "server/table/command_families.h"

namespace capstan {
namespace {

Outcome json_debug_help(Call& call) {
  return reply_help(call, "JSON.DEBUG",
                    {"MEMORY <key> [<path>]", "    The size of each match as compact text, in bytes.",
                     "DRYRUN <key> <path> <value> [<key> <path> <value> ...]",
                     "    Replies as JSON.MSET would, and changes nothing."});
}

constexpr CommandSpec kJsonDebugSubcommands[] = {
    json::row<json::debug_dry_run>("dryrun", -5, kReadonly, "RO ACCESS",
                                   "Replies as JSON.MSET would, and changes nothing",
                                   "(<key:key> <path:string> <value:string>)…", {2, -1, 3}, Join::kOk),
    help_row(json_debug_help, "json", "8.0.0", "json"),
    json::row<json::debug_memory>("memory", -3, kReadonly, "RO ACCESS", "The sizes of JSON values in bytes",
                                  json::kKeyAndOptionalPath, {2, 2, 1}),
};

constexpr CommandSpec kJsonDebug =
    container_row("json.debug", kJsonDebugSubcommands, "json", "8.0.0", "Examines JSON documents");

}  // namespace

std::span<const CommandSpec> json_commands() {
  static const std::vector<CommandSpec> kRows = [] {
    std::vector<CommandSpec> rows{kJsonDebug};
    for (const auto family : {json::read_commands(), json::write_commands(), json::update_commands()}) {
      for (const CommandSpec& row : family) rows.push_back(row);
    }
    return rows;
  }();
  return kRows;
}

}  // namespace capstan
