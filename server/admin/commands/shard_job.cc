#include "server/admin/commands/shard_job.h"

#include "resp/number.h"
#include "server/client/client_host.h"

namespace capstan {
namespace {

void run_job_step(evutil_socket_t, short, void* step) {
  std::exchange(*static_cast<std::function<void()>*>(step), nullptr)();
}

}  // namespace

ShardJob::ShardJob(Session& session)
    : session_(session),
      later_(session),
      consistency_(session.effective),
      timer_(evtimer_new(session.host.base(), run_job_step, &next_), event_free) {
  CHECK(timer_ != nullptr);
}

void ShardJob::unblock(bool, Unblocked done) {
  fail("UNBLOCKED the command was interrupted");
  done(true);
}

void ShardJob::schedule(Step step, int64_t delay_ms) {
  next_ = std::move(step);
  const timeval delay{delay_ms / 1000, delay_ms % 1000 * 1000};
  CHECK(event_add(timer_.get(), &delay) == 0);
}

void ShardJob::run_on_shard(ShardId shard, Database database, std::initializer_list<std::string_view> words,
                            ReplyStep step) {
  event_del(timer_.get());
  ClientHost& host = session_.host;
  const CommandSpec& spec = command_by_full_name(*words.begin());
  std::vector<std::string_view> arguments(words);
  if (spec.name != arguments[0]) arguments.insert(arguments.begin() + 1, spec.name);  // of a subcommand
  auto task =
      make_task({{host.index(), 0, session_.id, 0}, database}, shard, consistency_, spec, OwnedArguments(arguments));
  host.dispatcher().consistency_rules().complete(task->consistency, spec.flags);
  task->on_done = [this, alive = std::weak_ptr(alive_), then = std::move(step)](ClientHost&, Task&,
                                                                                std::string_view reply) {
    if (!alive.expired()) schedule([then, bytes = std::string(reply)] { then(resp::first_reply(bytes)); });
  };
  host.submit(host.owner(shard), std::move(task));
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
