// Commands about the connection itself; CLIENT has its own file.
#include "server/client/connection.h"

#include "base/text.h"
#include "base/version.h"
#include "resp/number.h"
#include "server/acl/user.h"
#include "server/client/access_control.h"
#include "server/client/client_name.h"
#include "server/client/login_error.h"
#include "server/client/monitor_feed.h"
#include "server/client/tracking/client_tracking.h"
#include "server/commands/admin/cluster/map_replies.h"
#include "server/commands/admin/cluster/presentation.h"
#include "server/commands/data/common/arguments.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"

namespace capstan {
namespace {

Outcome ping(Call& call) {
  if (call.args.size() > 2) return reply_wrong_arity(call, *call.spec);
  const bool looks_like_message =
      call.session != nullptr && call.session->has(kSubscribed) && call.session->protocol == resp::Protocol::kResp2;
  if (looks_like_message) {
    call.reply().array(2);
    call.reply().bulk("pong");
    call.reply().bulk(call.args.size() == 1 ? "" : call.args[1]);
  } else if (call.args.size() == 1) {
    call.reply().raw(resp::kPong);
  } else {
    call.reply().bulk(call.args[1]);
  }
  return Outcome::kDone;
}

Outcome echo(Call& call) {
  call.reply().bulk(call.args[1]);
  return Outcome::kDone;
}

Outcome quit(Call& call) {
  call.reply().ok();
  call.session->connection.close_after_output();
  return Outcome::kDone;
}

Outcome select(Call& call) {
  const std::optional<Database> database = database_argument(call, 1);
  if (!database) return Outcome::kDone;
  call.session->database = *database;
  call.reply().ok();
  return Outcome::kDone;
}

Outcome auth(Call& call) {
  if (call.args.size() > 3) return reply_syntax_error(call);
  const bool with_user = call.args.size() == 3;
  AccessControl& access = call.session->host.access();
  if (!with_user && access.default_user(*call.session).nopass()) {
    return reply_error(call, login_error(call.session->host,
                                         "ERR AUTH <password> called without any password configured for the default "
                                         "user. Are you sure your configuration is correct?"));
  }
  if (access.authenticate(call, with_user ? call.args[1] : acl::kDefaultUser, call.args.back())) call.reply().ok();
  return Outcome::kDone;
}

// AUTH and SETNAME take effect one by one, as in Redis. False: the error is replied.
bool apply_hello_options(Call& call) {
  for (size_t i = 2; i < call.args.size(); ++i) {
    const size_t more = call.args.size() - i - 1;
    if (same_word(call.args[i], "auth") && more >= 2) {
      if (!call.session->host.access().authenticate(call, call.args[i + 1], call.args[i + 2])) return false;
      i += 2;
    } else if (same_word(call.args[i], "setname") && more >= 1) {
      if (!valid_client_name(call.args[i + 1])) {
        reply_error(call, "ERR Client names cannot contain spaces, newlines or special characters.");
        return false;
      }
      call.session->name = call.args[i + 1];
      call.session->library.note_client_name(call.session->name);
      i += 1;
    } else {
      reply_error(call, "ERR Syntax error in HELLO option '" + std::string(call.args[i]) + "'");
      return false;
    }
  }
  return true;
}

// StackExchange.Redis names itself only after HELLO, and learns from INFO that it may treat the node as standalone.
// If its user may not run INFO, HELLO has to say so.
bool hello_reports_cluster(const Session& session) {
  if (!session.host.settings().cluster || appears_standalone(session)) return false;
  const CommandSpec& info = command_by_full_name("info");
  return session.listener != ListenerKind::kPlain || AccessControl::allows(session, info, std::span(&info.name, 1));
}

void write_hello(const Session& session, resp::Writer writer) {
  const bool sentinel = session.listener == ListenerKind::kSentinel;
  const std::string zone = session.host.settings().reported_zone();
  writer.map((sentinel ? 6U : 7U) + (zone.empty() ? 0U : 1U));
  write_entry(writer, "server", "redis");
  write_entry(writer, "version", kRedisVersion);
  write_entry(writer, "proto", static_cast<int64_t>(session.protocol));
  write_entry(writer, "id", session.public_id);
  write_entry(writer, "mode", sentinel ? "sentinel" : hello_reports_cluster(session) ? "cluster" : "standalone");
  if (!sentinel) {
    write_entry(writer, "role", "master");  // also of a node that leads nothing: it takes every command
  }
  writer.bulk("modules");
  writer.array(0);
  if (zone.empty()) return;
  write_entry(writer, "availability_zone", zone);
}

Outcome hello(Call& call) {
  Session& session = *call.session;
  int64_t version = static_cast<int64_t>(session.protocol);
  if (call.args.size() >= 2) {
    const std::optional<int64_t> asked = resp::parse_integer(call.args[1]);
    if (!asked) return reply_error(call, "ERR Protocol version is not an integer or out of range");
    if (*asked != 2 && *asked != 3) return reply_error(call, "NOPROTO unsupported protocol version");
    version = *asked;
  }
  if (!apply_hello_options(call)) return Outcome::kDone;
  if (session.has(kStranger)) {
    return reply_error(call,
                       "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO "
                       "AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol "
                       "version at the same time");
  }
  session.protocol = version == 3 ? resp::Protocol::kResp3 : resp::Protocol::kResp2;
  write_hello(session, resp::Writer(call.reply().out(), session.protocol));
  return Outcome::kDone;
}

// Back to what a new connection is.
Outcome reset(Call& call) {
  Session& session = *call.session;
  session.leave_multi();
  session.watched.clear();
  session.database = 0;
  session.protocol = resp::Protocol::kResp2;
  session.name.clear();
  session.library.note_client_name({});
  session.no_evict = session.no_touch = session.has_literal_arguments = false;
  session.consistency = Consistency();
  session.set(kOwnLevel, false);
  session.set(kLocalReads, false);
  session.connection.pipeline.set_order(std::nullopt);
  session.set(kReplyOff, false);
  session.host.tracking().disable(session);
  session.host.monitors().remove(session.connection);
  session.host.pubsub().unsubscribe_all(session.connection);
  session.host.access().reset(session);
  session.host.access().log_in_by_certificate(session, session.connection.tls_connection());
  call.reply().simple("RESET");
  return Outcome::kDone;
}

constexpr CommandDefaults kDefaults = {.categories = "connection", .group = "connection", .complexity = "O(1)"};

constexpr CommandSpec kCommands[] = {
    {.name = "ping",
     .arity = -1,
     .flags = kFast | kWhileSubscribed,
     .traits = kOnSentinelPort,
     .run = ping,
     .since = "1.0.0",
     .summary = "Replies PONG, or the message",
     .syntax = "[<message:string>]",
     .tips = "request_policy:all_shards response_policy:all_succeeded"},
    {.name = "echo",
     .arity = 2,
     .flags = kLoading | kStale | kFast,
     .run = echo,
     .since = "1.0.0",
     .summary = "Replies the message",
     .syntax = "<message:string>"},
    {.name = "quit",
     .arity = -1,
     .flags = kNoscript | kLoading | kStale | kFast | kNoAuth | kAllowBusy | kNotQueued | kWhileSubscribed,
     .traits = kOnSentinelPort,
     .run = quit,
     .since = "1.0.0",
     .summary = "Closes the connection when the replies so far are sent"},
    {.name = "select",
     .arity = 2,
     .flags = kLoading | kStale | kFast,
     .traits = kSelectsDatabase,
     .run = select,
     .since = "1.0.0",
     .summary = "Chooses the connection's database",
     .syntax = "<index:integer>"},
    {.name = "auth",
     .arity = -2,
     .flags = kNoscript | kLoading | kStale | kFast | kNoAuth | kAllowBusy | kAllSecret,
     .traits = kOnSentinelPort,
     .run = auth,
     .since = "1.0.0",
     .summary = "Proves who the client is",
     .syntax = "[<username:string>] <password:string>"},
    {.name = "hello",
     .arity = -1,
     .flags = kNoscript | kLoading | kStale | kFast | kNoAuth | kAllowBusy | kSomeSecret,
     .traits = kOnSentinelPort,
     .run = hello,
     .since = "6.0.0",
     .summary = "Agrees on the protocol, and says what this server is",
     .syntax = "[<protover:integer> [AUTH <username:string> <password:string>] [SETNAME <clientname:string>]]"},
    {.name = "reset",
     .arity = 1,
     .flags =
         kNoscript | kLoading | kStale | kFast | kNoAuth | kAllowBusy | kNotQueued | kWhileSubscribed | kAfterOthers,
     .run = reset,
     .since = "6.2.0",
     .summary = "Makes the connection what it was when it was opened"},
};

}  // namespace

CommandFamily connection_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
