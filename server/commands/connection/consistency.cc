// CONSISTENCY without a command behind it: the connection's level, GET, RESET, TOKEN, ORDER, LITERAL. As a prefix or
// suffix of other commands it is taken off by the dispatcher.
#include <memory>

#include "base/text.h"
#include "quorum/quorums/token.h"
#include "server/admin/every_worker.h"
#include "server/client/connection.h"
#include "server/commands/data/common/help.h"
#include "server/execution/executor.h"
#include "server/node/node.h"
#include "server/table/level.h"

namespace capstan {
namespace {

Outcome get_level(Call& call) {
  const Session& session = *call.session;
  call.reply().bulk(session.default_level(session.host.settings()).to_string());
  return Outcome::kDone;
}

Outcome reset_level(Call& call) {
  call.session->consistency = Consistency();
  call.session->set(kOwnLevel, false);
  call.reply().ok();
  return Outcome::kDone;
}

// What this node's clients can have seen of each shard covers all that this connection has.
Outcome get_token(Call& call) {
  const auto add = [](Worker& worker, Token& part) {
    for (const auto& shard : worker.executor().shards())
      part.emplace_back(shard->id(), worker.executor().sessions().seen_by_clients(*shard));
  };
  collect_from_workers<Token>(worker_of(*call.session), add, [later = LaterReply(*call.session)](const Token& all) {
    later.compose([&](resp::Writer& writer) { writer.bulk(encode_token(all)); });
  });
  return Outcome::kLater;
}

Outcome set_level(Call& call) {
  Result<Consistency> parsed = parse_whole_consistency(call.args.subspan(1));
  if (!parsed) return reply_error(call, parsed.error().message);
  Consistency& consistency = *parsed;
  if (consistency.id) return reply_error(call, "ERR " + consistency.id->option() + " belongs to one command");
  if (!consistency.after.empty() && !decode_token(consistency.after)) {
    return reply_error(call, "ERR AFTER needs a token of CONSISTENCY TOKEN");
  }
  consistency.read_use = ReadUse::kDefault;
  call.session->consistency = std::move(consistency);
  call.session->set(kOwnLevel);
  call.reply().ok();
  return Outcome::kDone;
}

Outcome set_order(Call& call) {
  const std::optional<PipelineOrder> order = parse_pipeline_order(call.args[2]);
  if (!order) return reply_syntax_error(call);
  call.session->connection.pipeline.set_order(order);
  call.reply().ok();
  return Outcome::kDone;
}

Outcome take_arguments_literally(Call& call) {
  call.session->has_literal_arguments = true;
  call.reply().ok();
  return Outcome::kDone;
}

Outcome consistency_help(Call& call) {
  return reply_help(call, "CONSISTENCY",
                    {"STRONG|EVENTUAL|LOCAL [<option> ...] [<command> [<arg> ...]]",
                     "    Runs the command at that level. Without a command, sets the connection's level.",
                     "    Options: W <replicas>, R <replicas>, TIMEOUT <ms>, MAXAGE <ms>, SESSION, AFTER <token>,",
                     "    ONCE <token>, ID <client> <serial>, TRACEPARENT <value>. w=2 is the same as W 2.", "GET",
                     "    Shows the connection's level, as CONSISTENCY alone does.", "LITERAL",
                     "    From now on, a level at the end of a command without a trailing form is data, not an error.",
                     "ORDER CONNECTION|KEY|STRONG|SHARD", "    Chooses which requests of a pipeline keep their order.",
                     "RESET", "    Returns to the level of the user, or of the node.", "TOKEN",
                     "    Returns a token for AFTER that covers all that this connection has seen."});
}

Outcome consistency(Call& call) {
  if (call.args.size() == 1) return get_level(call);
  if (call.args.size() == 3 && same_word(call.args[1], "order")) return set_order(call);
  if (call.args.size() == 2) {
    if (same_word(call.args[1], "get")) return get_level(call);
    if (same_word(call.args[1], "help")) return consistency_help(call);
    if (same_word(call.args[1], "literal")) return take_arguments_literally(call);
    if (same_word(call.args[1], "reset")) return reset_level(call);
    if (same_word(call.args[1], "token")) return get_token(call);
  }
  return set_level(call);
}

Outcome readonly(Call& call) {
  // A client that reads by zone and has not asked for the role is a cluster client. It sends READONLY on its own, so
  // its reads keep their level, as on the redirect port.
  Session& session = *call.session;
  session.asks_every_node |= session.library.has_zone_affinity() && !session.asked_for_role && !session.is_confined();
  // The same goes for other cluster clients, which come to the plain port if the node has no redirect port.
  const bool may_be_unasked = !session.is_confined() && session.is_on_port_of_cluster_clients();
  const bool is_unasked = may_be_unasked && session.library.has(Quirk::kSendsReadOnlyUnasked);
  session.set(kLocalReads, !session.asks_every_node && !is_unasked);
  if (may_be_unasked && !is_unasked) session.library.note_readonly();
  call.reply().ok();
  return Outcome::kDone;
}

Outcome readwrite(Call& call) {
  call.session->set(kLocalReads, false);
  call.reply().ok();
  return Outcome::kDone;
}

constexpr CommandDefaults kDefaults = {.categories = "connection", .group = "cluster", .complexity = "O(1)"};

constexpr CommandSpec kCommands[] = {
    {.name = "consistency",
     .arity = -1,
     .flags = kLoading | kStale | kFast | kMovableKeys | kAfterOthers,
     .traits = kLevelPrefix,
     .run = consistency,
     .group = "connection",
     .since = "capstan",
     .complexity = "O(1), or that of the command",
     .summary = "Chooses the consistency level of one command, or of the connection",
     .syntax = "[GET|HELP|LITERAL|RESET|TOKEN|ORDER|STRONG|EVENTUAL|LOCAL] [CONNECTION|KEY|STRONG|SHARD] [W "
               "<replicas:string>] "
               "[R <replicas:string>] "
               "[TIMEOUT <milliseconds:integer>] [MAXAGE <milliseconds:integer>] [AFTER <token:string>] [SESSION] "
               "[ONCE <token:string>] [ID <client:string> <serial:integer>] [TRACEPARENT <traceparent:string>] [IMPORT "
               "<id:integer>] "
               "[<command:string> …]"},
    {.name = "readonly",
     .arity = 1,
     .flags = kLoading | kStale | kFast,
     .run = readonly,
     .since = "3.0.0",
     .summary = "Makes the connection's reads LOCAL"},
    {.name = "readwrite",
     .arity = 1,
     .flags = kLoading | kStale | kFast,
     .run = readwrite,
     .since = "3.0.0",
     .summary = "Ends READONLY"},
};

}  // namespace

CommandFamily consistency_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
