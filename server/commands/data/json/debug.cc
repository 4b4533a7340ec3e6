#include "server/commands/data/json/debug.h"

#include "server/commands/data/common/help.h"

namespace capstan {
namespace {

Outcome json_debug_help(Call& call) {
  return reply_help(call, "JSON.DEBUG",
                    {"MEMORY <key> [<path>]", "    The size of each match as compact text, in bytes.",
                     "DRYRUN <key> <path> <value> [<key> <path> <value> ...]",
                     "    Replies as JSON.MSET would, and changes nothing."});
}

constexpr CommandSpec kSubcommands[] = {
    {.name = "dryrun",
     .arity = -5,
     .flags = kReadonly,
     .keys = {2, -1, 3},
     .scope = Scope::kSplit,
     .run = json::run_request<json::debug_dry_run>,
     .key_use = "RO ACCESS",
     .since = "8.0.0",
     .summary = "Replies as JSON.MSET would, and changes nothing",
     .syntax = "(<key:key> <path:string> <value:string>)…",
     .join = Join::kOk},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = json_debug_help,
     .since = "8.0.0",
     .complexity = "O(1)",
     .summary = "Lists the subcommands"},
    {.name = "memory",
     .arity = -3,
     .flags = kReadonly,
     .keys = {2, 2, 1},
     .run = json::run_request<json::debug_memory>,
     .key_use = "RO ACCESS",
     .since = "8.0.0",
     .summary = "The sizes of JSON values in bytes",
     .syntax = json::kKeyAndOptionalPath},
};

constexpr CommandSpec kCommands[] = {
    {.name = "json.debug",
     .arity = -2,
     .since = "8.0.0",
     .complexity = "Depends on the subcommand",
     .summary = "Examines JSON documents",
     .subcommands = kSubcommands},
};

}  // namespace

CommandFamily json_debug_commands() { return {kCommands, json::kJsonDefaults}; }

}  // namespace capstan
