#include "server/commands/admin/cluster/surveys.h"

#include "server/admin/health/node_monitor.h"
#include "server/client/client_host.h"
#include "server/client/session.h"
#include "server/commands/admin/cluster/map_replies.h"
#include "server/commands/data/common/arguments.h"
#include "server/node/node.h"

namespace capstan {
namespace {

using health::NodeMonitor;

constexpr uint32_t kDefaultSurveyEntries = 20;
constexpr uint32_t kMaxSurveyEntries = 1000;
constexpr std::pair<std::string_view, health::Topic> kHealthTopics[] = {
    {"setup", health::Topic::kSetup},     {"advice", health::Topic::kAdvice},     {"zones", health::Topic::kZones},
    {"writers", health::Topic::kWriters}, {"eviction", health::Topic::kEviction},
};

NodeMonitor::Done survey_sender(const SendReply& send) {
  return [send](const health::Survey& survey) {
    send([&survey](resp::Writer& writer) {
      writer.map(survey.versions.empty() ? 2 : 3);
      writer.bulk("entries");
      writer.array(survey.entries.size());
      for (const health::Row& entry : survey.entries) entry.write(writer);
      write_entry(writer, "missing", survey.missing);
      if (survey.versions.empty()) return;
      writer.bulk("versions");
      writer.map(survey.versions.size());
      for (const auto& [node, version] : survey.versions) {
        writer.bulk(node);
        writer.bulk(version);
      }
    });
  };
}

Outcome reply_survey(Call& call, const health::Question& question) {
  return on_first_worker(call, [question](Node& node, const SendReply& send) {
    NodeMonitor::of(node).survey(question, survey_sender(send));
  });
}

// The limit is an optional argument.
Outcome reply_limited_survey(Call& call, health::Topic topic, uint32_t by_default, uint32_t most) {
  if (call.args.size() > 3) return reply_syntax_error(call);
  const int64_t limit = call.args.size() == 3 ? resp::parse_integer(call.args[2]).value_or(0) : by_default;
  if (limit < 1 || limit > most) return reply_error(call, "ERR the limit must be from 1 to " + std::to_string(most));
  return reply_survey(call, {topic, static_cast<uint32_t>(limit)});
}

}  // namespace

Outcome capstan_activity(Call& call) { return reply_survey(call, {health::Topic::kActivity}); }

Outcome capstan_health(Call& call) {
  if (call.args.size() == 2) return reply_survey(call, {health::Topic::kProblems});
  for (const auto& [word, topic] : kHealthTopics) {
    if (call.args.size() == 3 && same_word(call.args[2], word)) return reply_survey(call, {topic});
  }
  if (call.args.size() > 3 || !same_word(call.args[2], "local")) return reply_syntax_error(call);
  return on_first_worker(
      call, [](Node& node, const SendReply& send) { NodeMonitor::of(node).own_problems(survey_sender(send)); });
}

Outcome capstan_history(Call& call) {
  constexpr auto kHour = static_cast<uint32_t>(health::History::kKeptSeconds);
  return reply_limited_survey(call, health::Topic::kHistory, kHour, kHour);
}

Outcome capstan_hotkeys(Call& call) {
  if (call.session->host.settings().hot_key_sampling == 0) return reply_error(call, "ERR hot-key-sampling is 0");
  return reply_limited_survey(call, health::Topic::kHotKeys, kDefaultSurveyEntries, kMaxSurveyEntries);
}

Outcome capstan_slowlog(Call& call) {
  return reply_limited_survey(call, health::Topic::kSlowCommands, kDefaultSurveyEntries, kMaxSurveyEntries);
}

}  // namespace capstan
