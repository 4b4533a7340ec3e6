// capstan-admin key: CAPSTAN KEY, which shows a key on each replica and repairs nothing.
#include "tools/commands/cluster/health_report.h"
#include "tools/commands/common/subcommand.h"

namespace capstan::tools {
namespace {

struct KeyArguments {
  std::string key;
  int database = 0;
};

// Shortens the text to at most `size` bytes, without splitting a UTF-8 character. Precondition: 3 < size < text.size().
std::string first_characters(const std::string& text, size_t size) {
  for (int i = 0; i < 3 && (text[size] & 0xc0) == 0x80; ++i) --size;
  return text.substr(0, size);
}

// One row for each sibling on each replica, with long values shortened.
Json sibling_rows(const Json& replicas) {
  constexpr size_t kShownBytes = 80;
  Json rows = Json::array();
  for (const Json& replica : replicas) {
    for (const Json& sibling : replica.at("siblings")) {
      Json& row = rows.emplace_back(sibling);
      row["node"] = replica.at("node");
      const auto* const value = sibling.at("value").get_ptr<const std::string*>();
      if (value != nullptr && value->size() > kShownBytes) row["value"] = first_characters(*value, kShownBytes) + "...";
      // SIBLINGS lists an object's root without its members.
      if (replica.at("type") == "ReJSON-RL" && sibling.at("value") == "{}") row["value"] = "(an object)";
    }
  }
  return rows;
}

// Maps writers to "node (zone)". It is empty if the user lacks the permission.
Json known_writers(ServerConnection& server) {
  Json names = Json::object();
  for (const Json& entry : optional_survey(server, {"CAPSTAN", "HEALTH", "WRITERS"})) {
    const std::string writer = entry.at("writer"), node = entry.at("node"), zone = entry.at("zone");
    names[writer] = zone.empty() ? node : node + " (" + zone + ")";
  }
  return names;
}

Report show_key(const GlobalOptions& options, const KeyArguments& arguments) {
  ServerConnection server(options.server);
  server.call({"SELECT", std::to_string(arguments.database)});
  Json replicas = server.call_for_rows({"CAPSTAN", "KEY", arguments.key});
  const Json writers = known_writers(server);
  bool answered = true;
  bool same = true;
  for (Json& replica : replicas) {
    answered &= replica.at("error").is_null();
    same &= replica.at("version") == replicas.front().at("version");
    for (Json& sibling : replica.at("siblings")) {
      sibling = {{"value", sibling.at(0)}, {"writer", sibling.at(1)}, {"timestamp-ms", sibling.at(2)}};
      sibling["written-at"] = writers.value(sibling.at("writer").get<std::string>(), Json());
    }
  }
  const char* const verdict = !answered ? "Not all replicas answered.\n"
                              : same    ? "The replicas agree.\n"
                                        : "The replicas differ.\n";
  return {answered && same,
          {{"replicas", replicas}},
          table(replicas, {"node", "type", "version", "ttl-ms", "error"}) +
              table(sibling_rows(replicas), {"node", "writer", "written-at", "timestamp-ms", "value"}) + verdict};
}

}  // namespace

Action define_key(CLI::App& command) {
  const auto arguments = std::make_shared<KeyArguments>();
  command.add_option("key", arguments->key, "The key")->required();
  command.add_option("-n,--db", arguments->database, "The database number")->capture_default_str();
  return [arguments](const GlobalOptions& options) { return show_key(options, *arguments); };
}

}  // namespace capstan::tools
