#include "server/commands/admin/shard_job.h"

#include "resp/number.h"
#include "server/client/client_host.h"
#include "server/execution/executor.h"

namespace capstan {

ShardJob::ShardJob(Session& session)
    : session_(session),
      later_(session),
      consistency_(session.effective),
      calls_(session.host, session.id),
      timer_(session.host.executor().timers()) {}

void ShardJob::unblock(bool, Unblocked done) {
  fail("UNBLOCKED the command was interrupted");
  done(true);
}

void ShardJob::run_on_shard(ShardId shard, Database database, std::initializer_list<std::string_view> words,
                            ReplyStep step) {
  timer_.stop();
  auto on_reply = [this, then = std::move(step)](Task&, std::string_view reply) {
    schedule([then, bytes = std::string(reply)] { then(resp::first_reply(bytes)); });
  };
  calls_.send(calls_.command(shard, words, consistency_, database), std::move(on_reply));
}

void ShardJob::finish(std::string_view reply) {
  const std::unique_ptr<BlockedCommand> self = std::move(session_.blocked);
  later_.send(reply);
}

void ShardJob::fail(std::string_view error) { finish(encode_error(error)); }

DumpedPiece::DumpedPiece(const resp::Reply& reply) {
  const std::vector<resp::Reply> items = resp::array_items(reply);
  cursor = items.at(0).text;
  version = items.at(1).text;
  expire_at_ms = resp::parse_integer(items.at(2).text).value();
  bytes = items.at(3).text;
}

}  // namespace capstan
