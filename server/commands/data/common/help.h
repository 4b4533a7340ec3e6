// The HELP and the common table rows of commands that have subcommands.
#pragma once

#include <initializer_list>
#include <string>
#include <string_view>

#include "server/table/command.h"

namespace capstan {

// `lines`: of each subcommand its usage, and below it, indented, what it does. HELP itself is added.
inline Outcome reply_help(Call& call, std::string_view command, std::initializer_list<std::string_view> lines) {
  call.reply().array(lines.size() + 3);
  call.reply().simple(std::string(command) + " <subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
  for (const std::string_view line : lines) call.reply().simple(line);
  call.reply().simple("HELP");
  call.reply().simple("    This text.");
  return Outcome::kDone;
}

constexpr CommandSpec container_row(std::string_view name, std::span<const CommandSpec> subcommands,
                                    std::string_view group, std::string_view since, std::string_view summary) {
  return {.name = name,
          .arity = -2,
          .group = group,
          .since = since,
          .complexity = "Depends on the subcommand",
          .summary = summary,
          .subcommands = subcommands};
}

constexpr CommandSpec help_row(CommandFunction run, std::string_view group, std::string_view since,
                               std::string_view categories = {}) {
  return {.name = "help",
          .arity = 2,
          .flags = kLoading | kStale,
          .run = run,
          .categories = categories,
          .group = group,
          .since = since,
          .complexity = "O(1)",
          .summary = "Lists the subcommands"};
}

// What Redis answers to a number of arguments that it only notices in the subcommand.
inline Outcome reply_wrong_subcommand(Call& call, std::string_view command) {
  constexpr size_t kMaxQuoted = 128;
  return reply_error(call, "ERR unknown subcommand or wrong number of arguments for '" +
                               std::string(call.args[1].substr(0, kMaxQuoted)) + "'. Try " + std::string(command) +
                               " HELP.");
}

}  // namespace capstan
