// INFO: asks every worker for its figures, then writes the sections that were asked for.
#include "server/commands/admin/info.h"

#include <absl/strings/str_replace.h>

#include <algorithm>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "base/text.h"
#include "server/admin/info_sections.h"
#include "server/admin/local_master.h"
#include "server/admin/metrics.h"
#include "server/client/client_set.h"
#include "server/commands/admin/cluster/presentation.h"
#include "server/commands/admin/cluster/topology_reply.h"
#include "server/node/node.h"

namespace capstan {
namespace {

// The sections that the words name, in their own order.
std::vector<const InfoSection*> chosen_sections(std::span<const std::string_view> words) {
  std::set<const InfoSection*> chosen;
  const auto choose = [&chosen](auto condition) {
    for (const InfoSection& section : info_sections()) {
      if (condition(section)) chosen.insert(&section);
    }
  };
  if (words.empty()) choose([](const InfoSection& section) { return section.by_default; });
  for (const std::string_view word : words) {
    if (same_word(word, "default")) {
      choose([](const InfoSection& section) { return section.by_default; });
    } else if (same_word(word, "all")) {
      choose([](const InfoSection& section) { return section.name != "modules"; });
    } else if (same_word(word, "everything")) {
      choose([](const InfoSection&) { return true; });
    } else {
      choose([word](const InfoSection& section) { return same_word(section.name, word); });
    }
  }
  return {chosen.begin(), chosen.end()};  // rows of one array: pointers are in its order
}

// The sentinel port has its own default, and says nothing about data.
std::vector<const InfoSection*> sentinel_sections(std::span<const std::string_view> words) {
  static constexpr std::string_view kOffered[] = {"server", "clients", "stats", "cpu", "sentinel"};
  std::vector<const InfoSection*> sections = chosen_sections(kOffered);
  if (words.empty() || same_word(words[0], "default")) return sections;
  const std::vector<const InfoSection*> asked = chosen_sections(words);
  std::erase_if(sections, [&asked](auto* section) { return std::count(asked.begin(), asked.end(), section) == 0; });
  return sections;
}

using ReportText = std::function<std::string(const InfoContext&)>;

// What a report needs of its session, which may be gone by then.
struct ReportReader {
  SentinelView::Client client;
  BasicConsistency level;
  bool is_standalone = false;
  std::optional<uint64_t> remembering_client;  // it will act on the reported role for long
};

// Returns the function that gathers the report and replies, once the node's role is chosen.
std::function<void(ReportedRole)> report_sender(const Session& session, ReportParts parts, const ReportText& text_of,
                                                bool shows_role) {
  ReportReader reader{{session.listener, session.local_address, session.tls, has_local_master(session)},
                      session.default_level(session.host.settings()),
                      appears_standalone(session),
                      std::nullopt};
  if (shows_role && session.library.has(Quirk::kRemembersRole)) reader.remembering_client = session.id;
  return [&home = worker_of(session), parts, text_of, reader, later = LaterReply(session)](ReportedRole rule) {
    const auto reply = [&home, text_of, reader, later, rule](const NodeReport& report) {
      const SentinelView::Client& client = reader.client;
      const ReportedRole role = role_for_level(rule, reader.level, report.topology, *report.settings);
      if (reader.remembering_client)
        home.clients().promotions().note_report(*reader.remembering_client, role,
                                                replication_of(report.topology, role).leads);
      const std::string text = text_of({home.node(), report, client, role, reader.is_standalone});
      later.compose([&](resp::Writer& writer) {
        client.listener == ListenerKind::kSentinel ? writer.bulk(text) : writer.verbatim("txt", text);
      });
    };
    gather_report(home, parts, reply, reader.client.tls);
  };
}

Outcome info(Call& call) {
  call.session->library.note_info_command(call.args);
  const auto choose = call.session->listener == ListenerKind::kSentinel ? sentinel_sections : chosen_sections;
  // Beyond maxclients, a client that checks the server's readiness has to wait for a place.
  const bool must_wait = call.session->has(kInReserve) && ClientLibrary::is_ready_check(call.args);
  const std::vector<const InfoSection*> sections = choose(call.args.subspan(1));
  const auto text_of = [sections, must_wait](const InfoContext& context) {
    InfoText text;
    for (const InfoSection* const section : sections) {
      text.title(section->title);
      section->write(text, context);
    }
    return must_wait ? absl::StrReplaceAll(text.text(), {{"\nloading:0", "\nloading:1"}}) : text.text();
  };
  const auto is_replication = [](const InfoSection* section) { return same_word(section->title, "replication"); };
  ReportParts parts;
  for (const InfoSection* const section : sections) parts |= section->parts;
  auto send = report_sender(*call.session, parts, text_of, std::ranges::any_of(sections, is_replication));
  const bool only_replication = call.args.size() == 2 && same_word(call.args[1], "replication");
  only_replication ? choose_reported_role(*call.session, std::move(send)) : send(reported_role(*call.session));
  return Outcome::kLater;
}

constexpr CommandSpec kCommands[] = {
    {.name = "info",
     .arity = -1,
     .flags = kLoading | kStale,
     .traits = kOnSentinelPort,
     .run = info,
     .categories = "dangerous",
     .group = "server",
     .since = "1.0.0",
     .complexity = "O(1)",
     .summary = "Replies figures about the server, by section",
     .syntax = "[<section:string> …]",
     .tips = "nondeterministic_output request_policy:all_shards response_policy:special"},
};

}  // namespace

Outcome capstan_metrics(Call& call) {
  constexpr ReportParts kParts{.clients = true, .keys = true, .disk = true, .memory = true};
  report_sender(*call.session, kParts, metrics_text, false)(ReportedRole::kOwn);
  return Outcome::kLater;
}

CommandFamily info_commands() { return {kCommands}; }

}  // namespace capstan
