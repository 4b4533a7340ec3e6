#include "server/client/finishing_transaction.h"

#include "server/client/client_host.h"
#include "server/client/dispatcher.h"
#include "server/client/monitor_feed.h"
#include "server/table/reply_limit.h"

namespace capstan {
namespace {

// Of the arguments of the commands that are awaited together.
constexpr size_t kMaxAwaitedBytes = 1 << 20;

void add_shard_reply(Session& session, FinishingTransaction& finishing, const TransactionCommand& command) {
  const size_t begin = finishing.next_shard == 0 ? 0 : finishing.shard_reply_ends[finishing.next_shard - 1];
  const size_t end = finishing.shard_reply_ends[finishing.next_shard++];
  finishing.reply.append(std::string_view(finishing.shard_replies).substr(begin, end - begin));
  feed_shard_command(session, command, finishing.next_shard - 1);
}

// Returns false if the next command has to wait for the replies so far.
bool run_queued(Connection& connection, uint64_t place, FinishingTransaction& finishing,
                const TransactionCommand& command) {
  Session& session = connection.session;
  ClientHost& host = session.host;
  const std::span<const std::string_view> words = command.arguments.words();
  const bool lets_pass = (command.spec->flags & kLetsOthersPass) != 0;
  const auto part = static_cast<uint32_t>(lets_pass ? finishing.later.size() + 1 : 0);
  const size_t before = finishing.reply.size();
  Stopwatch watch;
  const Outcome outcome =
      host.dispatcher().run_on_connection(connection, *command.spec, words, finishing.reply, place, part);
  if (finishing.recorded_publications > 0 && is_publication(*command.spec)) {
    --finishing.recorded_publications;
    ++finishing.next_shard;
  } else {
    host.account(*command.spec, words, watch.lap_ns(), finishing.reply.view().substr(before), session.id, host.index());
  }
  host.dispatcher().feed_monitors(session, *command.spec, session.database, words);
  if (session.has(kReplyOff) && !finishing.lets_others_pass) finishing.reply.truncate(before);
  if (outcome != Outcome::kLater) return true;
  finishing.later.push_back({finishing.reply.size(), {}});
  ++finishing.awaited;
  finishing.awaited_bytes += command.arguments.bytes();
  return lets_pass && finishing.awaited_bytes < kMaxAwaitedBytes;
}

void insert_later_replies(FinishingTransaction& finishing) {
  if (finishing.later.empty() || !finishing.instead.empty()) return;
  resp::OutputBuffer whole;
  size_t copied = 0;
  for (const FinishingTransaction::LaterPart& part : finishing.later) {
    whole.append(finishing.reply.view().substr(copied, part.offset - copied));
    whole.append(part.reply);
    copied = part.offset;
  }
  whole.append(finishing.reply.view().substr(copied));
  finishing.reply = std::move(whole);
}

}  // namespace

void feed_shard_command(const Session& session, const TransactionCommand& command, size_t position) {
  if ((session.host.flags() & kMonitored) == 0) return;
  session.host.dispatcher().feed_monitors(session, *command.spec, command.database, command.arguments.words());
  session.host.monitors().release_script_calls(session.id, static_cast<uint32_t>(position));
}

void feed_exec(const Session& session, const CommandSpec& exec) {
  const std::string_view word = session.exec_spelling;
  session.host.dispatcher().feed_monitors(session, exec, session.database, std::span(&word, 1));
}

void take_transaction_reply(Connection& connection, uint64_t place, uint32_t part, std::string_view reply) {
  FinishingTransaction& finishing = *connection.finishing_at(place);
  if (finishing.instead.empty()) {
    (part == 0 ? finishing.later.back() : finishing.later[part - 1]).reply = reply;
    finishing.later_bytes += reply.size();
  }
  if (--finishing.awaited == 0) continue_transaction(connection, place);
}

void continue_transaction(Connection& connection, uint64_t place) {
  FinishingTransaction& finishing = *connection.finishing_at(place);
  Session& session = connection.session;
  finishing.awaited_bytes = 0;
  session.exec_commands = finishing.queue.size();
  while (finishing.next < finishing.queue.size()) {
    if (finishing.reply.size() + finishing.later_bytes > connection.max_reply_bytes()) {
      finishing.reply.clear();
      finishing.instead = kReplyOverLimit;
    }
    const TransactionCommand& command = finishing.queue[finishing.next++];
    if (needs_shard(*command.spec)) {
      add_shard_reply(session, finishing, command);
    } else if (!run_queued(connection, place, finishing, command)) {
      break;
    }
  }
  if (finishing.awaited == 0 || finishing.lets_others_pass) session.exec_commands = 0;
  if (finishing.awaited > 0) return;
  feed_exec(session, *finishing.exec);
  insert_later_replies(finishing);
  resp::OutputBuffer whole = std::move(finishing.reply);
  const std::string instead = std::move(finishing.instead);
  connection.finish_at(place, nullptr);
  connection.deliver(place, 0, instead.empty() ? whole.view() : instead, 0);
}

}  // namespace capstan
