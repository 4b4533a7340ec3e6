#include "tools/commands/cluster/health_report.h"

namespace capstan::tools {

Json call_survey(ServerConnection& server, const std::vector<std::string>& command) {
  Json survey = to_object(server.call(command));
  for (Json& entry : survey.at("entries")) entry = to_object(entry);
  return survey;
}

Json optional_survey(ServerConnection& server, const std::vector<std::string>& command) try {
  return call_survey(server, command).at("entries");
} catch (const ReplyError&) {
  return Json::array();
}

std::string missing_nodes_text(const Json& survey) {
  return survey.at("missing").empty() ? "" : "No report from: " + cell_text(survey.at("missing")) + ".\n";
}

std::optional<Json> fetch_health(ServerConnection& server) try {
  return call_survey(server, {"CAPSTAN", "HEALTH"});
} catch (const ReplyError& error) {
  if (error.is_denial()) return std::nullopt;
  throw;
}

std::string problems_text(const Json& entries) {
  std::string text;
  for (const Json& entry : entries) {
    text += (entry.at("severity") == "critical" ? "Problem: " : "Warning: ") + cell_text(entry.at("message")) + ".\n";
    if (entry.contains("remedy")) text += "  " + cell_text(entry.at("remedy")) + "\n";
  }
  return text;
}

Report with_problems(Report report, const ConnectionOptions& node) {
  try {
    ServerConnection server(node);
    if (const std::optional<Json> health = fetch_health(server)) {
      report.fields["health"] = health->at("entries");
      report.text += problems_text(health->at("entries"));
    }
  } catch (const std::runtime_error& error) {
    report.text += "The cluster's health is unknown: " + printable(error.what()) + ".\n";
  }
  return report;
}

}  // namespace capstan::tools
