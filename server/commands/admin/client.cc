// CLIENT and its subcommands.
#include <algorithm>
#include <functional>
#include <map>
#include <memory>

#include "base/text.h"
#include "resp/number.h"
#include "server/admin/client_filter.h"
#include "server/admin/health/client_survey.h"
#include "server/admin/health/node_monitor.h"
#include "server/client/client_name.h"
#include "server/client/connection.h"
#include "server/commands/admin/cluster/map_replies.h"
#include "server/commands/admin/tracking.h"
#include "server/commands/data/common/help.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"

namespace capstan {
namespace {

constexpr uint32_t kFlags = kNoscript | kLoading | kStale;
constexpr std::string_view kNoSuchClient = "ERR No such client";

Outcome reply_ok(Call& call) {
  call.reply().ok();
  return Outcome::kDone;
}

Outcome id(Call& call) {
  call.reply().integer(static_cast<int64_t>(call.session->public_id));
  return Outcome::kDone;
}

Outcome client_info(Call& call) {
  call.reply().verbatim("txt", call.session->connection.describe() + "\n");
  return Outcome::kDone;
}

Outcome getname(Call& call) {
  if (call.session->name.empty()) {
    call.reply().null();
  } else {
    call.reply().bulk(call.session->name);
  }
  return Outcome::kDone;
}

Outcome setname(Call& call) {
  if (!valid_client_name(call.args[2])) {
    return reply_error(call, "ERR Client names cannot contain spaces, newlines or special characters.");
  }
  call.session->name = call.args[2];
  call.session->library.note_client_name(call.args[2]);
  return reply_ok(call);
}

Outcome setinfo(Call& call) {
  const bool library = same_word(call.args[2], "lib-name");
  if (!library && !same_word(call.args[2], "lib-ver")) {
    return reply_error(call, "ERR Unrecognized option '" + std::string(call.args[2]) + "'");
  }
  if (!valid_client_name(call.args[3])) {
    return reply_error(call, "ERR " + lower(call.args[2]) + " cannot contain spaces, newlines or special characters.");
  }
  (library ? call.session->library_name : call.session->library_version) = call.args[3];
  call.session->library.note_info(call.args[2], call.args[3], call.session->is_on_port_of_cluster_clients());
  return reply_ok(call);
}

Outcome no_evict(Call& call) {
  if (!same_word(call.args[2], "on") && !same_word(call.args[2], "off")) return reply_syntax_error(call);
  call.session->no_evict = same_word(call.args[2], "on");
  return reply_ok(call);
}

Outcome no_touch(Call& call) {
  const bool on = same_word(call.args[2], "on");
  if (!on && !same_word(call.args[2], "off")) return reply_syntax_error(call);
  call.session->no_touch = on;
  return reply_ok(call);
}

// Valkey ignores the capabilities that it does not know. Every node takes every command, so none answers REDIRECT.
Outcome capa(Call& call) {
  for (const std::string_view word : call.args.subspan(2))
    call.session->follows_redirects |= same_word(word, "redirect");
  return reply_ok(call);
}

Outcome reply(Call& call) {
  Session& session = *call.session;
  if (same_word(call.args[2], "on")) {
    session.set(kReplyOff, false);
    session.set(kReplySkip, false);
    return reply_ok(call);
  }
  if (same_word(call.args[2], "off")) {
    session.set(kReplyOff);
  } else if (!same_word(call.args[2], "skip")) {
    return reply_syntax_error(call);
  } else if (!session.has(kReplyOff)) {
    session.set(kReplySkipNext);
  }
  return Outcome::kDone;
}

// ---- other connections

using WriteClientRows = std::function<void(const health::Rows&, resp::Writer&)>;

// Runs a request of client_survey.h on the nodes in the command's scope.
Outcome reply_from_clients(Call& call, const char* verb, std::span<const std::string_view> words,
                           const WriteClientRows& write) {
  health::Question question{.topic = health::Topic::kClients, .caller = call.session->public_id, .request = {verb}};
  question.request.insert(question.request.end(), words.begin(), words.end());
  if (!has_cluster_scope(*call.session)) {
    const auto answer = [write, later = LaterReply(*call.session)](const health::Rows& rows) {
      later.compose([&](resp::Writer& writer) { write(rows, writer); });
    };
    health::survey_clients(worker_of(*call.session), question.caller, question.request, answer);
    return Outcome::kLater;
  }
  constexpr size_t kMaxQuestionBytes = 1 << 20;
  if (to_bytes(question).size() > kMaxQuestionBytes) return reply_error(call, "ERR the filters may have at most 1 MiB");
  return on_first_worker(call, [question, write](Node& node, const SendReply& send) {
    health::NodeMonitor::of(node).survey(question, [write, send](const health::Survey& survey) {
      send([&](resp::Writer& writer) { write(survey.entries, writer); });
    });
  });
}

void write_client_count(const health::Rows& rows, resp::Writer& writer) { writer.integer(std::ssize(rows)); }

void confirm_pause(const health::Rows&, resp::Writer& writer) { writer.ok(); }

Outcome client_list(Call& call) {
  const std::span<const std::string_view> words = call.args.subspan(2);
  const Result<ClientFilter> filter = ClientFilter::parse(words, call.session->host, 0, ClientFilter::Purpose::kList);
  if (!filter) return reply_error(call, filter.error().message);
  return reply_from_clients(call, "list", words,
                            [ids = filter->listed_ids()](const health::Rows& rows, resp::Writer& writer) {
                              std::map<int64_t, std::string> lines;
                              for (const health::Row& row : rows) lines[row.number("id")] += row.text("line") + '\n';
                              std::string text;
                              for (const int64_t number : ids) text += lines[number];  // in the given order, also twice
                              if (ids.empty()) {
                                for (const auto& [number, line] : lines) text += line;
                              }
                              writer.verbatim("txt", text);
                            });
}

Outcome kill(Call& call) {
  const bool old_form = call.args.size() == 3;
  const std::string_view by_address[] = {"addr", call.args[2], "skipme", "no"};
  const std::span<const std::string_view> words =
      old_form ? std::span<const std::string_view>(by_address) : call.args.subspan(2);
  const Result<ClientFilter> filter = ClientFilter::parse(words, call.session->host, 0, ClientFilter::Purpose::kKill);
  if (!filter) return reply_error(call, filter.error().message);
  if (!old_form) return reply_from_clients(call, "kill", words, write_client_count);
  return reply_from_clients(call, "kill", words, [](const health::Rows& killed, resp::Writer& writer) {
    killed.empty() ? writer.error(kNoSuchClient) : writer.ok();
  });
}

Outcome pause(Call& call) {
  bool all = true;
  if (call.args.size() > 4) return reply_wrong_subcommand(call, "CLIENT");
  if (call.args.size() == 4) {
    all = same_word(call.args[3], "all");
    if (!all && !same_word(call.args[3], "write")) {
      return reply_error(call, "ERR CLIENT PAUSE mode must be WRITE or ALL");
    }
  }
  const std::optional<int64_t> timeout_ms = resp::parse_integer(call.args[2]);
  const int64_t now_ms = worker_of(*call.session).monotonic_now_ms();
  if (!timeout_ms || *timeout_ms > INT64_MAX - now_ms) {
    return reply_error(call, "ERR timeout is not an integer or out of range");
  }
  if (*timeout_ms < 0) return reply_error(call, "ERR timeout is negative");
  const std::string_view words[] = {call.args[2], all ? "all" : "write"};
  return reply_from_clients(call, "pause", words, confirm_pause);
}

Outcome unpause(Call& call) { return reply_from_clients(call, "unpause", {}, confirm_pause); }

Outcome unblock(Call& call) {
  if (call.args.size() > 4) return reply_wrong_subcommand(call, "CLIENT");
  const bool with_error = call.args.size() == 4 && same_word(call.args[3], "error");
  if (call.args.size() == 4 && !with_error && !same_word(call.args[3], "timeout")) {
    return reply_error(call, "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
  }
  if (!resp::parse_integer(call.args[2])) return reply_not_integer(call);
  const std::string_view words[] = {call.args[2], with_error ? "error" : "timeout"};
  return reply_from_clients(call, "unblock", words, write_client_count);
}

Outcome help(Call& call);

constexpr std::string_view kDangerous = "dangerous connection";

// A macro, because two rows build their syntax from it.
#define CLIENT_FILTERS                                                                                             \
  "[(ID|NOT-ID) <client-id:integer> …|(TYPE|NOT-TYPE) <type:string>|(USER|NOT-USER) <username:string>"           \
  "|(ADDR|NOT-ADDR|LADDR|NOT-LADDR) <ip-port:string>|(IP|NOT-IP) <ip:string>|(NAME|NOT-NAME) <name:string>"        \
  "|(NODE|NOT-NODE) <node:string>"                                                                                 \
  "|(LIB-NAME|NOT-LIB-NAME|LIB-VER|NOT-LIB-VER) <library:string>|(FLAGS|NOT-FLAGS|CAPA|NOT-CAPA) <letters:string>" \
  "|(DB|NOT-DB) <db:integer>|(MAXAGE|IDLE) <seconds:integer>|SKIPME <yes-no:string>] …"

constexpr CommandDefaults kDefaults = {.categories = "connection", .group = "connection", .complexity = "O(1)"};

constexpr CommandSpec kSubcommands[] = {
    {.name = "caching",
     .arity = 3,
     .flags = kNoscript | kLoading | kStale,
     .traits = kChoosesCaching,
     .run = client_caching,
     .since = "6.0.0",
     .summary = "Says whether the next command's keys are tracked, in the modes OPTIN and OPTOUT",
     .syntax = "YES|NO"},
    {.name = "capa",
     .arity = -3,
     .flags = kFlags | kAllowBusy,
     .traits = kOnSentinelPort,
     .run = capa,
     .since = "8.0.0",
     .summary = "Notes what the client can handle",
     .syntax = "<capability:string> …"},
    {.name = "getname",
     .arity = 2,
     .flags = kFlags,
     .traits = kOnSentinelPort,
     .run = getname,
     .since = "2.6.9",
     .summary = "Replies the connection's name"},
    {.name = "getredir",
     .arity = 2,
     .flags = kNoscript | kLoading | kStale,
     .run = client_getredir,
     .since = "6.0.0",
     .summary = "Replies the ID of the connection that receives this one's invalidations"},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = help,
     .since = "5.0.0",
     .summary = "Lists the subcommands"},
    {.name = "id",
     .arity = 2,
     .flags = kFlags,
     .traits = kOnSentinelPort,
     .run = id,
     .since = "5.0.0",
     .summary = "Replies the connection's number"},
    {.name = "info",
     .arity = 2,
     .flags = kFlags,
     .traits = kOnSentinelPort,
     .run = client_info,
     .since = "6.2.0",
     .summary = "Describes the connection",
     .tips = "nondeterministic_output"},
    {.name = "kill",
     .arity = -3,
     .flags = kFlags | kAdmin,
     .run = kill,
     .categories = kDangerous,
     .since = "2.4.0",
     .complexity = "O(N) for N connections",
     .summary = "Closes connections",
     .syntax = "<ip-port:string>|" CLIENT_FILTERS},
    {.name = "list",
     .arity = -2,
     .flags = kFlags | kAdmin,
     .run = client_list,
     .categories = kDangerous,
     .since = "2.4.0",
     .complexity = "O(N) for N connections",
     .summary = "Describes connections, one a line",
     .syntax = CLIENT_FILTERS,
     .tips = "nondeterministic_output"},
    {.name = "no-evict",
     .arity = 3,
     .flags = kFlags | kAdmin,
     .traits = kOnSentinelPort,
     .run = no_evict,
     .categories = kDangerous,
     .since = "7.0.0",
     .summary = "Marks the connection as one that is not closed for want of memory",
     .syntax = "ON|OFF"},
    {.name = "no-touch",
     .arity = 3,
     .flags = kFlags,
     .traits = kOnSentinelPort,
     .run = no_touch,
     .since = "7.2.0",
     .summary = "Makes the connection's commands leave the idle time and frequency of keys alone",
     .syntax = "ON|OFF"},
    {.name = "pause",
     .arity = -3,
     .flags = kFlags | kAdmin,
     .run = pause,
     .categories = kDangerous,
     .since = "2.9.50",
     .summary = "Makes all commands, or those that write, wait for a time",
     .syntax = "<timeout:integer> [WRITE|ALL]"},
    {.name = "reply",
     .arity = 3,
     .flags = kFlags,
     .traits = kOnSentinelPort,
     .run = reply,
     .since = "3.2.0",
     .summary = "Turns replies on or off, or leaves out the next one",
     .syntax = "ON|OFF|SKIP"},
    {.name = "setinfo",
     .arity = 4,
     .flags = kFlags,
     .traits = kNamesLibrary | kOnSentinelPort,
     .run = setinfo,
     .since = "7.2.0",
     .summary = "Notes the client library's name or version",
     .syntax = "LIB-NAME <libname:string>|LIB-VER <libver:string>"},
    {.name = "setname",
     .arity = 3,
     .flags = kFlags,
     .traits = kOnSentinelPort,
     .run = setname,
     .since = "2.6.9",
     .summary = "Names the connection",
     .syntax = "<connection-name:string>"},
    {.name = "tracking",
     .arity = -3,
     .flags = kNoscript | kLoading | kStale | kAfterOthers,
     .traits = kOnSentinelPort,
     .run = client_tracking,
     .since = "6.0.0",
     .complexity = "O(N log N) for N prefixes",
     .summary = "Turns the invalidation messages for client-side caching on or off",
     .syntax = "(ON|OFF) [REDIRECT <client-id:integer>] [PREFIX <prefix:string>] … [BCAST] [OPTIN] [OPTOUT] [NOLOOP]"},
    {.name = "trackinginfo",
     .arity = 2,
     .flags = kNoscript | kLoading | kStale,
     .run = client_trackinginfo,
     .since = "6.2.0",
     .complexity = "O(N) for N prefixes",
     .summary = "Replies the connection's tracking mode, redirection and prefixes"},
    {.name = "unblock",
     .arity = -3,
     .flags = kFlags | kAdmin,
     .run = unblock,
     .categories = kDangerous,
     .since = "5.0.0",
     .summary = "Ends another connection's blocking command",
     .syntax = "<client-id:integer> [TIMEOUT|ERROR]"},
    {.name = "unpause",
     .arity = 2,
     .flags = kFlags | kAdmin,
     .run = unpause,
     .categories = kDangerous,
     .since = "6.2.0",
     .complexity = "O(N) for N connections that wait",
     .summary = "Ends CLIENT PAUSE"},
};

#undef CLIENT_FILTERS

Outcome help(Call& call) {
  resp::Writer& writer = call.reply();
  writer.array(1 + 2 * std::size(kSubcommands));
  writer.simple("CLIENT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
  for (const CommandSpec& spec : kSubcommands) {
    std::string usage(spec.name);
    std::transform(usage.begin(), usage.end(), usage.begin(), [](unsigned char c) { return std::toupper(c); });
    if (!spec.syntax.empty()) usage.append(" ").append(spec.syntax);
    writer.simple(usage);
    writer.simple("    " + std::string(spec.summary) + ".");
  }
  return Outcome::kDone;
}

constexpr CommandSpec kCommands[] = {
    {.name = "client",
     .arity = -2,
     .traits = kKeepsCachingChoice | kOnSentinelPort,
     .since = "2.4.0",
     .complexity = "that of the subcommand",
     .summary = "Commands about connections",
     .subcommands = kSubcommands},
};

}  // namespace

CommandFamily client_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
