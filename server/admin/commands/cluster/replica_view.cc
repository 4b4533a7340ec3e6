#include "server/admin/commands/cluster/replica_view.h"

#include "resp/reply.h"
#include "server/client/client_host.h"
#include "server/node/replica_nodes.h"
#include "server/table/reply_limit.h"

namespace capstan {
namespace {

// Filled on the client's worker.
struct ReplicaViews {
  LaterReply reply;
  std::vector<resp::OutputBuffer> by_replica;
  size_t answered = 0;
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
  failed |= first.is_error() && !first.text.starts_with("CONFLICT");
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

std::unique_ptr<Task> replica_view_task(const RequestOrigin& origin, ShardId shard, std::string_view key) {
  constexpr int64_t kTimeoutMs = 2000;
  Transaction reads;
  for (const std::string_view name : {"type", "version", "pttl", "siblings"}) {
    const std::string_view words[] = {name, key};
    reads.commands.push_back({&command_by_full_name(name), origin.database, OwnedArguments(words)});
  }
  const BasicConsistency local{.level = Level::kLocal, .timeout_ms = kTimeoutMs};
  return make_task(origin, shard, {local}, command_by_full_name("exec"), std::move(reads));
}

void ask_replicas(ClientHost& owner, const RequestOrigin& origin, ShardId shard, std::string_view key,
                  LaterReply reply) {
  const std::vector<std::string> nodes = replica_nodes(owner, shard);
  auto views = std::make_shared<ReplicaViews>(ReplicaViews{reply, std::vector<resp::OutputBuffer>(nodes.size())});
  for (size_t i = 0; i < nodes.size(); ++i) {
    std::unique_ptr<Task> task = replica_view_task(origin, shard, key);
    task->on_done = [views, i, node = nodes[i]](ClientHost&, Task& done, std::string_view replies) {
      resp::Writer writer(views->by_replica[i], done.protocol);
      write_replica_view(writer, node, done.as<Transaction>()->refused, replies);
      views->over_limit |= replies.ends_with(kReplyOverLimit);
      if (++views->answered < views->by_replica.size()) return;
      if (views->over_limit) return views->reply.send(kReplyOverLimit);
      resp::OutputBuffer all;
      resp::Writer(all, done.protocol).array(views->answered);
      for (const resp::OutputBuffer& view : views->by_replica) all.append(view.view());
      views->reply.send(all.view());
    };
    owner.executor().submit_to(nodes[i], std::move(task));
  }
}

}  // namespace

Outcome capstan_key(Call& call) {
  Session& session = *call.session;
  const ShardId shard = session.host.router().shard_of(call.args[2]);
  session.host.post(
      session.host.owner(shard),
      [origin = session.origin(session.reply_address.place), shard, key = std::string(call.args[2]),
       reply = LaterReply(session)](ClientHost& owner) { ask_replicas(owner, origin, shard, key, reply); });
  return Outcome::kLater;
}

}  // namespace capstan
