// capstan-admin slow-commands, hot-keys and large-keys.
#include <algorithm>

#include "base/ids.h"
#include "tools/backup/catalog.h"
#include "tools/commands/cluster/health_report.h"

namespace capstan::tools {
namespace {

std::shared_ptr<int> define_entry_count(CLI::App& command) {
  auto count = std::make_shared<int>(20);
  command.add_option("--count", *count, "How many to show")->check(CLI::Range(1, 1000))->capture_default_str();
  return count;
}

Report slow_commands(const GlobalOptions& options, int count) {
  ServerConnection server(options.server);
  const Json survey = call_survey(server, {"CAPSTAN", "SLOWLOG", std::to_string(count)});
  Json rows = survey.at("entries");
  for (Json& row : rows) {
    std::string line;
    for (const Json& word : row.at("command")) line += (line.empty() ? "" : " ") + word.get<std::string>();
    row["command"] = line;
    row["time"] = backup::time_text(row.at("time").get<int64_t>() * 1000);
  }
  const std::string text = rows.empty() ? "No command has taken longer than slowlog-log-slower-than.\n"
                                        : table(rows, {"microseconds", "time", "node", "client", "command"});
  return {true, survey, text + missing_nodes_text(survey)};
}

Report hot_keys(const GlobalOptions& options, int count) {
  ServerConnection server(options.server);
  const Json survey = call_survey(server, {"CAPSTAN", "HOTKEYS", std::to_string(count)});
  const Json& rows = survey.at("entries");
  const std::string text = rows.empty() ? "No key was used in the last minute.\n"
                                        : table(rows, {"reads-per-minute", "writes-per-minute", "db", "shard", "key"});
  return {true, survey, text + missing_nodes_text(survey)};
}

// Each step returns its 20 largest keys, so that many are exact.
void scan_for_large_keys(ServerConnection& server, int database, ProgressBar& bar, std::vector<Json>& largest) {
  constexpr size_t kMostListed = 20;
  constexpr double kCursorEnd = 0x1p53;
  server.call({"SELECT", std::to_string(database)});
  if (server.call({"DBSIZE"}) == 0) return;
  std::string cursor = "0";
  do {
    const Json step = server.call({"CAPSTAN", "BIGKEYS", cursor, "COUNT", "10000"});
    cursor = step.at(0);
    for (const Json& key : step.at(1)) largest.emplace_back(to_object(key))["db"] = database;
    std::sort(largest.begin(), largest.end(),
              [](const Json& a, const Json& b) { return a.at("bytes") > b.at("bytes"); });
    largest.resize(std::min(largest.size(), kMostListed));
    if (cursor != "0" && !step.at(1).empty())
      bar.show(std::stod(cursor) / kCursorEnd, "database " + std::to_string(database));
  } while (cursor != "0");
}

Report large_keys(const GlobalOptions& options, std::optional<int> only) {
  ServerConnection server(options.server);
  ProgressBar bar(!options.json);
  std::vector<Json> largest;
  for (int database = only.value_or(0); database <= only.value_or(kUserDatabases - 1); ++database)
    scan_for_large_keys(server, database, bar, largest);
  return {true,
          {{"entries", largest}},
          largest.empty() ? "There are no keys.\n"
                          : table(with_readable_bytes(largest), {"bytes", "type", "length", "db", "key"})};
}

}  // namespace

Action define_slow_commands(CLI::App& command) {
  return [count = define_entry_count(command)](const GlobalOptions& options) { return slow_commands(options, *count); };
}

Action define_hot_keys(CLI::App& command) {
  return [count = define_entry_count(command)](const GlobalOptions& options) { return hot_keys(options, *count); };
}

Action define_large_keys(CLI::App& command) {
  const auto database = std::make_shared<std::optional<int>>();
  command.add_option("-n,--db", *database, "Only this database")->check(CLI::Range(0, kUserDatabases - 1));
  return [database](const GlobalOptions& options) { return large_keys(options, *database); };
}

}  // namespace capstan::tools
