#include "server/commands/admin/cluster/replica_view.h"

#include "formats/protocol/error_table.h"
#include "resp/reply.h"
#include "server/client/client_host.h"
#include "server/client/session.h"
#include "server/client/shard_calls.h"
#include "server/table/reply_limit.h"

namespace capstan {
namespace {

// The callbacks of its calls keep it alive.
struct ReplicaViews {
  explicit ReplicaViews(ClientHost& host) : calls(host) {}

  ShardCalls calls;
  std::map<std::string, resp::OutputBuffer> by_node;
  bool over_limit = false;
};

// Takes the first reply off the front.
resp::Reply next_view_reply(std::string_view& replies) {
  resp::Reply reply;
  if (resp::ReplyParser().next(replies, reply) != resp::ReplyParser::Outcome::kReply) return {.type = '-'};
  replies.remove_prefix(reply.bytes.size());
  return reply;
}

void write_replica_view(resp::Writer& writer, std::string_view node, bool failed, std::string_view replies) {
  const auto field = [&writer](std::string_view name, const resp::Reply& value) {
    writer.bulk(name);
    value.is_error() ? writer.null() : writer.raw(value.bytes);
  };
  const resp::Reply first = next_view_reply(replies);
  failed |= first.is_error() && classify_error(first.text).reason != ErrorClass::Reason::kConflict;
  writer.map(7);
  writer.bulk("node");
  writer.bulk(node);
  writer.bulk("error");
  failed ? writer.bulk(first.text) : writer.null();
  writer.bulk("type");
  failed ? writer.null() : writer.bulk(first.is_error() ? "conflict" : first.text);
  field("version", next_view_reply(replies));
  field("ttl-ms", next_view_reply(replies));
  replies.remove_prefix(replies.find('\n') + 1);  // the header of SIBLINGS' pair, or its WRONGTYPE
  field("context", next_view_reply(replies));
  field("siblings", next_view_reply(replies));
}

std::unique_ptr<Task> replica_view_task(RequestOrigin origin, ShardId shard, std::string_view key) {
  origin.options.no_touch = true;  // the console polls this command
  Transaction reads;
  for (const std::string_view name : {"type", "version", "pttl", "siblings"}) {
    const std::string_view words[] = {name, key};
    reads.commands.push_back({&command_by_full_name(name), origin.database, OwnedArguments(words)});
  }
  return make_task(origin, shard, {}, command_by_full_name("exec"), std::move(reads));
}

void send_replica_views(const ReplicaViews& views, const LaterReply& later) {
  if (views.over_limit) return later.send(kReplyOverLimit);
  later.compose([&](resp::Writer& writer) {
    writer.array(views.by_node.size());
    for (const auto& each : views.by_node) writer.raw(each.second.view());
  });
}

}  // namespace

Outcome capstan_key(Call& call) {
  Session& session = *call.session;
  const ShardId shard = session.host.router().shard_of(call.args[2]);
  const auto views = std::make_shared<ReplicaViews>(session.host);
  const auto make =
      std::bind_front(replica_view_task, session.origin(session.reply_address.place), shard, std::string(call.args[2]));
  views->calls.send_to_replicas(shard, make, [views](const std::string& node, Task& done, std::string_view replies) {
    resp::Writer writer(views->by_node[node], done.protocol);
    write_replica_view(writer, node, done.as<Transaction>()->refused, replies);
    views->over_limit |= replies.ends_with(kReplyOverLimit);
  });
  views->calls.when_answered([&all = *views, later = LaterReply(session)] { send_replica_views(all, later); });
  return Outcome::kLater;
}

}  // namespace capstan
