#include "server/admin/manual/differences.h"
#include "server/admin/manual/markdown.h"
#include "server/admin/manual/pages.h"
#include "server/table/command_info.h"
#include "server/table/redis_commands.h"

namespace capstan::manual {
namespace {

// The subcommands of a Sentinel that Capstan lacks.
constexpr RedisGroup kSentinelGroup = {
    "sentinel",
    "sentinel|debug sentinel|flushconfig sentinel|info-cache sentinel|is-master-down-by-addr sentinel|monitor "
    "sentinel|pending-scripts sentinel|remove sentinel|reset sentinel|set sentinel|simulate-failure",
    "", "sentinel|is-primary-down-by-addr"};

std::string missing_names(std::string_view names) {
  std::string missing;
  for (const std::string_view name : split_at(names, " ")) {
    if (!name.empty() && find_full_name(name) == nullptr)
      missing.append(missing.empty() ? "" : ", ").append(command_title(name));
  }
  return missing;
}

// "N of the M commands", without subcommands. `own` selects the server.
std::string share_of(std::string_view RedisGroup::*own) {
  size_t all = 0;
  size_t present = 0;
  for (const RedisGroup& group : kRedisGroups) {
    for (const std::string_view names : {group.of_both, group.*own}) {
      for (const std::string_view name : split_at(names, " ")) {
        if (name.empty() || name.contains('|')) continue;
        ++all;
        present += find_full_name(name) != nullptr;
      }
    }
  }
  return std::to_string(present) + " of the " + std::to_string(all) + " commands";
}

void write_missing_row(Markdown& page, const RedisGroup& group) {
  const std::string both = missing_names(group.of_both);
  const std::string redis = missing_names(group.only_redis);
  const std::string valkey = missing_names(group.only_valkey);
  if (!both.empty() || !redis.empty() || !valkey.empty()) page.row({group.name, both, redis, valkey});
}

void write_missing(Markdown& page) {
  page.heading(2, "Missing commands");
  page.paragraph("Capstan has " + share_of(&RedisGroup::only_redis) + " of Redis 8.8, and " +
                 share_of(&RedisGroup::only_valkey) +
                 " of Valkey 9.1. These commands and subcommands answer `ERR unknown command` or "
                 "`ERR unknown subcommand`:");
  page.table({"Group", "In both", "Only in Redis 8.8", "Only in Valkey 9.1"});
  for (const RedisGroup& group : kRedisGroups) write_missing_row(page, group);
  write_missing_row(page, kSentinelGroup);
  page.paragraph(
      "Distributions of Redis 8 also bundle modules. Capstan lacks their commands `FT.*`, `TS.*`, `CF.*`, `CMS.*`, "
      "`TOPK.*` and `TDIGEST.*`. The counts above leave modules out, because they come from conda-forge's build of "
      "Redis, which has none.");
  page.paragraph("Capstan also refuses these values of directives:");
  page.paragraph(
      "- The classes `S`, `T`, `I` and `V` of `notify-keyspace-events`. They are Redis 8.8's notifications of hash "
      "fields, on the `__subkey…` channels.\n"
      "- The classes `a`, `c` and `o` of `notify-keyspace-events`.\n"
      "- The eviction policies `allkeys-lrm` and `volatile-lrm`.");
}

void write_differences(Markdown& page) {
  page.heading(2, "Differences");
  page.paragraph(
      "A command that is valid in Redis 7.0 means the same in Capstan and gets the same reply, except in these cases. "
      "The text of numbers and the consumers of streams follow Redis 7.4.");
  for (const DifferenceGroup& group : difference_groups()) {
    page.heading(3, group.title);
    page.table({"Topic", "In Redis", "In Capstan", "Reason"});
    for (const Difference& row : group.differences) page.row({row.topic, row.redis, row.capstan, row.reason});
  }
}

}  // namespace

std::string compatibility_page() {
  Markdown page("Compatibility with Redis", "server/admin/manual/differences.cc and the command table");
  page.paragraph(
      "This page lists the [commands that Capstan lacks](#missing-commands), and the [differences](#differences) in "
      "behaviour. Other pages list [all commands](docs/reference/commands.md) and "
      "[all directives](docs/reference/directives.md). The guide helps you to decide "
      "[whether Capstan suits you](docs/guide/choosing.md).");
  write_missing(page);
  write_differences(page);
  return page.text();
}

}  // namespace capstan::manual
