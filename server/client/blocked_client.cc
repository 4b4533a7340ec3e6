#include "server/client/blocked_client.h"

#include <utility>
#include <vector>

#include "server/client/client_host.h"
#include "server/client/client_set.h"
#include "server/client/connection.h"
#include "server/client/spanning_waits.h"
#include "server/execution/executor.h"

namespace capstan {
namespace {

bool is_timeout_reply(std::string_view reply) { return reply == "*-1\r\n" || reply == "_\r\n"; }

class WaitingAtShard : public BlockedCommand {
 public:
  WaitingAtShard(Session& session, ShardId shard) : session_(session), shard_(shard) {}
  ~WaitingAtShard() override { tell(false); }

  // It may have been served already: only the reply says.
  void unblock(bool with_error, Unblocked done) override {
    asked_.push_back(std::move(done));
    how_ = with_error ? Unblock::kWithError : Unblock::kAsTimeout;
    if (!session_.host.spanning_waits().unblock(session_.id, how_))
      end_at_shard(session_.host, session_.id, shard_, how_);
  }
  // A request to end it may have missed the task on its way.
  void follow(Task& task) {
    shard_ = task.shard;
    task.blocking.edit().unblock = std::max(task.blocking->unblock, how_);
  }

  void answered(std::string_view reply) { tell(is_timeout_reply(reply) || reply.starts_with(kUnblockedReply)); }

 private:
  void tell(bool unblocked) {
    for (Unblocked& done : std::exchange(asked_, {})) done(std::exchange(unblocked, false));
  }

  Session& session_;
  ShardId shard_;
  Unblock how_ = Unblock::kNo;
  std::vector<Unblocked> asked_;
};

}  // namespace

void end_at_shard(ClientHost& host, uint64_t client, ShardId shard, Unblock how) {
  host.post(host.owner(shard),
            [client, shard, how](ClientHost& owner) { owner.executor().unblock(client, shard, how); });
}

void client_blocks(ClientHost& host, uint64_t client, ShardId shard) {
  if (!host.spanning_waits().on_blocked(client, shard)) return;
  Connection* const connection = host.clients().find(client);
  if (connection == nullptr) return end_at_shard(host, client, shard, Unblock::kAbandoned);
  if ((host.flags() & kShuttingDown) != 0) return end_at_shard(host, client, shard, Unblock::kAsTimeout);
  if (!connection->session.blocked) connection->block(std::make_unique<WaitingAtShard>(connection->session, shard));
}

bool blocked_command_moves(ClientHost& host, Task& task) {
  Connection* const connection = host.clients().find(task.reply_to.client);
  if (connection == nullptr) return false;
  if (connection->session.blocked) static_cast<WaitingAtShard&>(*connection->session.blocked).follow(task);
  task.client_departed |= connection->session.has(kClosing);
  return true;
}

void answer_blocking(ClientHost& host, Task& task, std::string_view reply) {
  Connection* const connection = host.clients().find(task.reply_to.client);
  if (connection == nullptr) return;
  // The connection takes no other command meanwhile, so this is what it waits in, if it does.
  const std::unique_ptr<BlockedCommand> blocked = std::move(connection->session.blocked);
  // It may have been ended before the connection heard that it waits.
  if (task.client_departed && (task.has_blocked() || is_timeout_reply(reply))) connection->close_after_output();
  // As in Redis, a client that has stopped sending gets no timeout. An element that was already taken is still sent.
  const bool abandoned = connection->session.has(kClosing) && is_timeout_reply(reply);
  host.deliver(task.reply_to, abandoned ? std::string_view() : reply, 0);
  if (blocked) static_cast<WaitingAtShard&>(*blocked).answered(reply);
}

}  // namespace capstan
