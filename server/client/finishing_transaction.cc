#include "server/client/finishing_transaction.h"

#include "server/client/client_host.h"
#include "server/table/reply_limit.h"

namespace capstan {

void feed_exec(const Session& session, const CommandSpec& exec) {
  session.host.dispatcher().feed_monitors(session, exec, session.database, std::span(&exec.name, 1));
}

void continue_transaction(Connection& connection, uint64_t place, std::string_view reply) {
  FinishingTransaction& finishing = *connection.finishing_at(place);
  Session& session = connection.session;
  Dispatcher& dispatcher = session.host.dispatcher();
  finishing.reply.append(reply);
  while (finishing.next < finishing.queue.size()) {
    if (finishing.reply.size() > session.host.hard_output_bytes(session.has(kSubscribed))) {
      finishing.reply.clear();
      finishing.instead = kReplyOverLimit;
    }
    const TransactionCommand& command = finishing.queue[finishing.next++];
    if (needs_shard(*command.spec)) {
      const size_t begin = finishing.next_shard == 0 ? 0 : finishing.shard_reply_ends[finishing.next_shard - 1];
      const size_t end = finishing.shard_reply_ends[finishing.next_shard++];
      finishing.reply.append(std::string_view(finishing.shard_replies).substr(begin, end - begin));
      dispatcher.feed_monitors(session, *command.spec, command.database, command.arguments.words());
      continue;
    }
    const size_t before = finishing.reply.size();
    const Outcome outcome =
        dispatcher.run_on_connection(connection, *command.spec, command.arguments.words(), finishing.reply, place);
    dispatcher.feed_monitors(session, *command.spec, session.database, command.arguments.words());
    if (session.has(kReplyOff)) finishing.reply.truncate(before);
    if (outcome == Outcome::kLater) return;
  }
  session.exec_commands = 0;
  feed_exec(session, *finishing.exec);
  resp::OutputBuffer whole = std::move(finishing.reply);
  const std::string instead = std::move(finishing.instead);
  connection.finish_at(place, nullptr);
  connection.deliver(place, 0, instead.empty() ? whole.view() : instead, 0);
}

}  // namespace capstan
