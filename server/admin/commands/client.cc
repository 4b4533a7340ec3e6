// CLIENT and its subcommands.
#include <algorithm>
#include <functional>
#include <map>
#include <memory>

#include "resp/number.h"
#include "server/admin/commands/client_filter.h"
#include "server/admin/commands/tracking.h"
#include "server/admin/every_worker.h"
#include "server/client/client_name.h"
#include "server/client/connection.h"
#include "server/commands/data/common/help.h"
#include "server/node/node.h"
#include "server/process/text.h"

namespace capstan {
namespace {

constexpr uint32_t kFlags = kNoscript | kLoading | kStale;
constexpr std::string_view kNoSuchClient = "ERR No such client";

Outcome reply_ok(Call& call) {
  call.reply().ok();
  return Outcome::kDone;
}

Outcome id(Call& call) {
  call.reply().integer(static_cast<int64_t>(call.session->id));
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
  call.session->library.note_info(call.args[2], call.args[3]);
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
  if (on && call.node->peers() != nullptr &&
      !supports(call.node->peers()->compatibility().version(), Capability::kNewCommands))
    return reply_error(call, "ERR CLIENT NO-TOUCH is not available until all nodes are upgraded to protocol version 3");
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

// ---- LIST

Outcome client_list(Call& call) {
  Result<ClientFilter> parsed = ClientFilter::parse(call.args.subspan(2), *call.session, ClientFilter::Purpose::kList);
  if (!parsed) return reply_error(call, parsed.error().message);
  const auto filter = std::make_shared<const ClientFilter>(std::move(*parsed));
  using Lines = std::map<uint64_t, std::string>;
  const LaterReply later(*call.session);
  const auto add = [filter](Worker& worker, Lines& lines) {
    worker.clients().for_each([&](Connection& connection) {
      if (filter->matches(connection.session)) lines.emplace(connection.session.id, connection.describe());
    });
  };
  collect_from_workers<Lines>(worker_of(*call.session), add, [later, filter](const Lines& all) {
    const std::vector<int64_t>& ids = filter->listed_ids();
    std::string text;
    // As asked for, also twice; else all.
    for (const int64_t number : ids) {
      if (const auto found = all.find(static_cast<uint64_t>(number)); found != all.end())
        text.append(found->second).append("\n");
    }
    if (ids.empty()) {
      for (const auto& [number, line] : all) text.append(line).append("\n");
    }
    later.compose([&](resp::Writer& writer) { writer.verbatim("txt", text); });
  });
  return Outcome::kLater;
}

// ---- what may take a while

using Answer = std::function<void(int64_t)>;

// Calls ask on every worker, which answers once, there, perhaps later; then done with the sum, on this one.
void ask_every_worker(Worker& caller, const std::function<void(Worker&, const Answer&)>& ask,
                      const std::function<void(int64_t)>& done) {
  // Touched on the caller's thread alone.
  struct Answers {
    int64_t sum = 0;
    unsigned left;
  };
  const auto answers = std::make_shared<Answers>(Answers{.left = caller.node().workers()});
  for (unsigned i = 0; i < caller.node().workers(); ++i) {
    caller.post(i, [ask, done, answers, to = caller.index()](Worker& worker) {
      ask(worker, [done, answers, to, &worker](int64_t answer) {
        worker.post(to, [done, answers, answer](Worker&) {
          answers->sum += answer;
          if (--answers->left == 0) done(answers->sum);
        });
      });
    });
  }
}

// ---- KILL

// Who waits for an element takes none any more when the answer comes.
void kill_here(Worker& worker, const ClientFilter& filter, uint64_t me, const Answer& answer) {
  struct Killing {
    int64_t killed = 0;
    size_t left = 1;
  };
  const auto killing = std::make_shared<Killing>();
  const auto finish = [killing, answer] {
    if (--killing->left == 0) answer(killing->killed);
  };
  worker.clients().for_each([&](Connection& connection) {
    Session& session = connection.session;
    if (!filter.matches(session)) return;
    ++killing->killed;
    if (session.id == me) return connection.close_after_output();  // its reply goes first
    if (!session.blocked) return connection.close_now();
    ++killing->left;
    session.blocked->unblock(false, [&worker, id = session.id, finish](bool) {
      if (Connection* const victim = worker.clients().find(id)) victim->close_now();
      finish();
    });
  });
  finish();
}

Outcome kill(Call& call) {
  const bool old_form = call.args.size() == 3;
  const std::string_view by_address[] = {"addr", call.args[2], "skipme", "no"};
  const std::span<const std::string_view> words =
      old_form ? std::span<const std::string_view>(by_address) : call.args.subspan(2);
  Result<ClientFilter> parsed = ClientFilter::parse(words, *call.session, ClientFilter::Purpose::kKill);
  if (!parsed) return reply_error(call, parsed.error().message);
  const auto filter = std::make_shared<const ClientFilter>(std::move(*parsed));
  const LaterReply later(*call.session);
  ask_every_worker(
      worker_of(*call.session),
      [filter, me = call.session->id](Worker& worker, const Answer& answer) { kill_here(worker, *filter, me, answer); },
      [later, old_form](int64_t killed) {
        if (!old_form) return later.send_count(killed);
        later.send(killed > 0 ? resp::kOk : encode_error(kNoSuchClient));
      });
  return Outcome::kLater;
}

// ---- PAUSE, UNBLOCK

Outcome pause_everywhere(Call& call, int64_t until_ms, bool all) {
  return change_every_worker(call, [until_ms, all](Worker& worker) { worker.clients().pause(until_ms, all); });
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
  return pause_everywhere(call, now_ms + *timeout_ms, all);
}

Outcome unpause(Call& call) { return pause_everywhere(call, 0, false); }

Outcome unblock(Call& call) {
  if (call.args.size() > 4) return reply_wrong_subcommand(call, "CLIENT");
  const bool with_error = call.args.size() == 4 && same_word(call.args[3], "error");
  if (call.args.size() == 4 && !with_error && !same_word(call.args[3], "timeout")) {
    return reply_error(call, "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
  }
  const std::optional<int64_t> client = resp::parse_integer(call.args[2]);
  if (!client) return reply_not_integer(call);
  const LaterReply later(*call.session);
  ask_every_worker(
      worker_of(*call.session),
      [client = static_cast<uint64_t>(*client), with_error](Worker& worker, const Answer& answer) {
        Connection* const connection = worker.clients().find(client);
        if (connection == nullptr || !connection->session.blocked) return answer(0);
        connection->session.blocked->unblock(with_error, answer);
      },
      [later](int64_t unblocked) { later.send(unblocked > 0 ? resp::kOne : resp::kZero); });
  return Outcome::kLater;
}

Outcome help(Call& call);

constexpr std::string_view kDangerous = "dangerous connection";

// A macro, because two rows build their syntax from it.
#define CLIENT_FILTERS                                                                                             \
  "[(ID|NOT-ID) <client-id:integer> …|(TYPE|NOT-TYPE) <type:string>|(USER|NOT-USER) <username:string>"           \
  "|(ADDR|NOT-ADDR|LADDR|NOT-LADDR) <ip-port:string>|(IP|NOT-IP) <ip:string>|(NAME|NOT-NAME) <name:string>"        \
  "|(LIB-NAME|NOT-LIB-NAME|LIB-VER|NOT-LIB-VER) <library:string>|(FLAGS|NOT-FLAGS|CAPA|NOT-CAPA) <letters:string>" \
  "|(DB|NOT-DB) <db:integer>|(MAXAGE|IDLE) <seconds:integer>|SKIPME <yes-no:string>] …"

constexpr CommandSpec kSubcommands[] = {
    kClientCaching,
    {.name = "capa",
     .arity = -3,
     .flags = kFlags | kAllowBusy,
     .run = capa,
     .categories = "connection",
     .group = "connection",
     .since = "8.0.0",
     .complexity = "O(1)",
     .summary = "Notes what the client can handle",
     .syntax = "<capability:string> …"},
    {.name = "getname",
     .arity = 2,
     .flags = kFlags,
     .traits = kOnSentinelPort,
     .run = getname,
     .categories = "connection",
     .group = "connection",
     .since = "2.6.9",
     .complexity = "O(1)",
     .summary = "Replies the connection's name"},
    kClientGetredir,
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = help,
     .categories = "connection",
     .group = "connection",
     .since = "5.0.0",
     .complexity = "O(1)",
     .summary = "Lists the subcommands"},
    {.name = "id",
     .arity = 2,
     .flags = kFlags,
     .traits = kOnSentinelPort,
     .run = id,
     .categories = "connection",
     .group = "connection",
     .since = "5.0.0",
     .complexity = "O(1)",
     .summary = "Replies the connection's number"},
    {.name = "info",
     .arity = 2,
     .flags = kFlags,
     .traits = kOnSentinelPort,
     .run = client_info,
     .categories = "connection",
     .group = "connection",
     .since = "6.2.0",
     .complexity = "O(1)",
     .summary = "Describes the connection",
     .tips = "nondeterministic_output"},
    {.name = "kill",
     .arity = -3,
     .flags = kFlags | kAdmin,
     .run = kill,
     .categories = kDangerous,
     .group = "connection",
     .since = "2.4.0",
     .complexity = "O(N) for N connections",
     .summary = "Closes connections",
     .syntax = "<ip-port:string>|" CLIENT_FILTERS},
    {.name = "list",
     .arity = -2,
     .flags = kFlags | kAdmin,
     .run = client_list,
     .categories = kDangerous,
     .group = "connection",
     .since = "2.4.0",
     .complexity = "O(N) for N connections",
     .summary = "Describes connections, one a line",
     .syntax = CLIENT_FILTERS,
     .tips = "nondeterministic_output"},
    {.name = "no-evict",
     .arity = 3,
     .flags = kFlags | kAdmin,
     .run = no_evict,
     .categories = kDangerous,
     .group = "connection",
     .since = "7.0.0",
     .complexity = "O(1)",
     .summary = "Marks the connection as one that is not closed for want of memory",
     .syntax = "ON|OFF"},
    {.name = "no-touch",
     .arity = 3,
     .flags = kFlags,
     .run = no_touch,
     .categories = "connection",
     .group = "connection",
     .since = "7.2.0",
     .complexity = "O(1)",
     .summary = "Makes the connection's commands leave the idle time and frequency of keys alone",
     .syntax = "ON|OFF"},
    {.name = "pause",
     .arity = -3,
     .flags = kFlags | kAdmin,
     .run = pause,
     .categories = kDangerous,
     .group = "connection",
     .since = "2.9.50",
     .complexity = "O(1)",
     .summary = "Makes all commands, or those that write, wait for a time",
     .syntax = "<timeout:integer> [WRITE|ALL]"},
    {.name = "reply",
     .arity = 3,
     .flags = kFlags,
     .traits = kOnSentinelPort,
     .run = reply,
     .categories = "connection",
     .group = "connection",
     .since = "3.2.0",
     .complexity = "O(1)",
     .summary = "Turns replies on or off, or leaves out the next one",
     .syntax = "ON|OFF|SKIP"},
    {.name = "setinfo",
     .arity = 4,
     .flags = kFlags,
     .traits = kNamesLibrary | kOnSentinelPort,
     .run = setinfo,
     .categories = "connection",
     .group = "connection",
     .since = "7.2.0",
     .complexity = "O(1)",
     .summary = "Notes the client library's name or version",
     .syntax = "LIB-NAME <libname:string>|LIB-VER <libver:string>"},
    {.name = "setname",
     .arity = 3,
     .flags = kFlags,
     .traits = kOnSentinelPort,
     .run = setname,
     .categories = "connection",
     .group = "connection",
     .since = "2.6.9",
     .complexity = "O(1)",
     .summary = "Names the connection",
     .syntax = "<connection-name:string>"},
    kClientTracking,
    kClientTrackinginfo,
    {.name = "unblock",
     .arity = -3,
     .flags = kFlags | kAdmin,
     .run = unblock,
     .categories = kDangerous,
     .group = "connection",
     .since = "5.0.0",
     .complexity = "O(1)",
     .summary = "Ends another connection's blocking command",
     .syntax = "<client-id:integer> [TIMEOUT|ERROR]"},
    {.name = "unpause",
     .arity = 2,
     .flags = kFlags | kAdmin,
     .run = unpause,
     .categories = kDangerous,
     .group = "connection",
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
     .group = "connection",
     .since = "2.4.0",
     .complexity = "that of the subcommand",
     .summary = "Commands about connections",
     .subcommands = kSubcommands},
};

}  // namespace

std::span<const CommandSpec> client_commands() { return kCommands; }

}  // namespace capstan
