#include <algorithm>
#include <vector>

#include "server/admin/manual/markdown.h"
#include "server/admin/manual/pages.h"
#include "server/table/command_info.h"
#include "server/table/redis_commands.h"

namespace capstan::manual {
namespace {

// Those of Redis in their usual order, and then any other.
std::vector<std::string_view> command_groups() {
  std::vector<std::string_view> groups;
  for (const RedisGroup& group : kRedisGroups) groups.push_back(group.name);
  for (const CommandSpec* const spec : all_commands()) {
    if (!std::ranges::contains(groups, spec->group)) groups.push_back(spec->group);
  }
  return groups;
}

// Rows that run: commands without subcommands, and subcommands; HELP is left out.
std::vector<const CommandSpec*> runnable(std::string_view group) {
  std::vector<const CommandSpec*> specs;
  for (const CommandSpec* const spec : all_commands()) {
    if (spec->group != group) continue;
    if (spec->run != nullptr) specs.push_back(spec);
    for (const CommandSpec& subcommand : spec->subcommands) {
      if (subcommand.name != "help") specs.push_back(&subcommand);
    }
  }
  return specs;
}

void write_group(Markdown& page, std::string_view group) {
  const std::vector<const CommandSpec*> specs = runnable(group);
  if (specs.empty()) return;
  page.heading(2, group);
  page.table({"Command", "Arguments", "What it does", "Since"});
  for (const CommandSpec* const spec : specs) {
    const std::string arguments = spec->syntax.empty() ? "" : "`` " + std::string(spec->syntax) + " ``";
    page.row({command_title(command_full_name(*spec)), arguments, spec->summary, spec->since});
  }
}

}  // namespace

std::string commands_page() {
  Markdown page("Commands", "the command table");
  page.paragraph(
      "This page lists every command of Capstan, by group. Each command has all the options that it has "
      "in Redis 7.0. docs/reference/compatibility.md lists the missing commands and the differences from Redis. "
      "docs/reference/consistency.md and docs/reference/types.md#streams name the commands that need STRONG in a "
      "cluster, and docs/reference/json.md explains the JSON commands. The [tutorial](docs/guide/tutorial.md) shows "
      "the first commands at each level.");
  page.paragraph(
      "*Since* is the version of Redis that introduced the command, or of Valkey if Redis lacks it. Capstan's own "
      "commands have `capstan` there. The arguments use this notation:");
  page.table({"Notation", "Meaning"});
  page.row({"`WORD`", "this word, as it stands"});
  page.row({"`<name:type>`", "a value of that type"});
  page.row({"`[a]`", "`a` is optional"});
  page.row({"`(a|b)`", "either `a` or `b`"});
  page.row({"`a …`", "`a` once or more"});
  for (const std::string_view group : command_groups()) write_group(page, group);
  return page.text();
}

}  // namespace capstan::manual
