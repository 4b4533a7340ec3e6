// MULTI … EXEC: commands wait in the session's queue; EXEC runs those that need the shard as one atomic record, if no
// watched key's digest has changed, and those that need none on the connection's worker.
#include <algorithm>

#include "resp/number.h"
#include "server/client/access_control.h"
#include "server/client/client_host.h"
#include "server/client/client_set.h"
#include "server/client/connection.h"
#include "server/client/dispatcher.h"
#include "server/client/finishing_transaction.h"
#include "server/client/monitor_feed.h"
#include "server/execution/executor.h"
#include "server/traffic/traffic_sampler.h"

namespace capstan {
namespace {

constexpr uint32_t kFlags = kNoscript | kLoading | kStale | kFast | kAllowBusy | kNotQueued;

// SELECT runs after the shard part, but the commands behind it are meant for its database.
void follow_selects(std::vector<TransactionCommand>& queue, Database database) {
  for (TransactionCommand& command : queue) {
    command.database = database;
    if (!command.spec->is(kSelectsDatabase)) continue;
    const std::optional<int64_t> index = resp::parse_integer(command.arguments.words()[1]);
    if (index && *index >= 0 && *index < kUserDatabases) database = static_cast<Database>(*index);
  }
}

std::unique_ptr<Task> task_for(const Call& call, ShardId shard, Task::Payload payload) {
  const Session& session = *call.session;
  return make_task(session.origin(session.reply_address.place), shard, session.effective, *call.spec,
                   std::move(payload));
}

std::unique_ptr<Task> exec_task(const Call& call, const Router::Route& route,
                                std::vector<TransactionCommand> commands) {
  auto task = task_for(call, route.shard, Transaction{std::move(commands), call.session->watched.take()});
  task->spans = route.spans;
  if (ClientHost& host = call.session->host; (host.flags() & kMonitored) != 0 && (task->flags() & kScripting) != 0)
    host.monitors().hold_script_calls(call.session->id);
  if (call.session->names_caller && (task->flags() & kScripting) != 0)
    task->caller = AccessControl::script_caller(*call.session);
  return task;
}

// MONITOR sees the commands of a transaction that was not aborted when they have run, then EXEC itself.
void feed_monitors(const Session& session, const Task& task) {
  const Transaction& transaction = *task.as<Transaction>();
  if (transaction.aborted || (session.host.flags() & kMonitored) == 0) return;
  for (size_t i = 0; i < transaction.commands.size(); ++i) feed_shard_command(session, transaction.commands[i], i);
}

// The reply of a transaction of shard commands alone.
void write_outcome(resp::Writer& writer, const Task& task, std::string_view replies) {
  const Transaction& transaction = *task.as<Transaction>();
  if (transaction.aborted) return writer.null_array();
  if (transaction.refused) return writer.raw(replies);
  if (!transaction.instead.empty()) return writer.raw(transaction.instead);
  writer.array(transaction.commands.size());
  writer.raw(replies);
}

// Commands that were evaluated on this node were counted then. The others get the time that the client has waited.
void count_forwarded_commands(ClientHost& host, const Task& task, std::string_view replies) {
  const Transaction& transaction = *task.as<Transaction>();
  if (task.elapsed_ns > 0 || transaction.reply_ends.size() != transaction.commands.size()) return;
  Connection* const connection = host.clients().find(task.reply_to.client);
  const int64_t waited_ns = connection == nullptr ? 0 : connection->waited_ns(task.reply_to.place);
  for (size_t i = 0; i < transaction.commands.size(); ++i) {
    const TransactionCommand& command = transaction.commands[i];
    const size_t begin = i == 0 ? 0 : transaction.reply_ends[i - 1];
    host.account(*command.spec, command.arguments.words(), waited_ns,
                 replies.substr(begin, transaction.reply_ends[i] - begin), task.reply_to.client, host.index());
  }
}

void finish_shard_part(ClientHost& host, Task& task, std::string_view replies) {
  count_forwarded_commands(host, task, replies);
  resp::OutputBuffer out;
  resp::Writer writer(out, task.protocol);
  write_outcome(writer, task, replies);
  std::string().swap(task.as<Transaction>()->replies);  // before the connection makes its copy
  if (const Connection* const connection = host.clients().find(task.reply_to.client)) {
    feed_monitors(connection->session, task);
    feed_exec(connection->session, *task.spec);
  }
  host.deliver(task.reply_to, out.view(), 0);
}

// If the task ends at once on this worker, `reply_now` takes its reply, and its on_done is not called. A timeout
// must not end it in that way, because the connection may have to hold the error (RetryableErrors).
Outcome run_or_submit(ClientHost& host, std::unique_ptr<Task> task,
                      absl::FunctionRef<void(const Task&, std::string_view)> reply_now) {
  if (host.executor().shard(task->shard) == nullptr || host.executor().timeouts().has_failures(task->reply_to.client)) {
    host.submit_to_owner(std::move(task));
    return Outcome::kLater;
  }
  resp::OutputBuffer reply;
  CommandResult result = host.executor().try_now(*task, reply);
  if (result.outcome == TaskOutcome::kDone) {
    reply_now(*task, reply.view());
    return Outcome::kDone;
  }
  host.executor().proceed(std::move(task), std::move(result), reply.view());
  return Outcome::kLater;
}

// All commands need the shard, so they are one task.
Outcome run_on_shard(Call& call, const Router::Route& route, std::vector<TransactionCommand> queue) {
  std::unique_ptr<Task> task = exec_task(call, route, std::move(queue));
  task->on_done = finish_shard_part;
  if (call.session->host.dispatcher().enqueue_if_waiting(call.session->connection, task)) return Outcome::kLater;
  return run_or_submit(call.session->host, std::move(task), [&call](const Task& done, std::string_view replies) {
    write_outcome(call.reply(), done, replies);
    feed_monitors(*call.session, done);
  });
}

void begin_finishing(ClientHost& host, const ReplyAddress& address, std::unique_ptr<FinishingTransaction> finishing) {
  Connection* const connection = host.clients().find(address.client);
  if (connection == nullptr) return;
  resp::Writer(finishing->reply, connection->session.protocol).array(finishing->queue.size());
  connection->finish_at(address.place, std::move(finishing));
  continue_transaction(*connection, address.place);
}

// Whether all publications go with the record: then they are sent exactly if it commits, also when the client gets
// UNCERTAIN or repeats its ID. Not if the transaction changes subscriptions, which happens afterwards.
bool records_all_publications(const Session& session, const std::vector<TransactionCommand>& queue) {
  const auto writes = [](const TransactionCommand& each) {
    return needs_shard(*each.spec) && (each.spec->flags & kWrite) != 0;
  };
  const auto subscribes = [](const TransactionCommand& each) { return each.spec->is(kSubscribes | kUnsubscribes); };
  return (session.host.settings().cluster || session.effective.id) && std::any_of(queue.begin(), queue.end(), writes) &&
         std::none_of(queue.begin(), queue.end(), subscribes);
}

// Returns the position before which publications become part of the record. At least those do that must precede the
// notifications and script messages of later commands.
size_t end_of_recorded_publications(const Session& session, const std::vector<TransactionCommand>& queue) {
  if (records_all_publications(session, queue)) return queue.size();
  const bool notifies = session.host.pubsub().wanted_event_classes() != 0;
  const auto last = std::find_if(queue.rbegin(), queue.rend(), [notifies](const TransactionCommand& command) {
    return needs_shard(*command.spec) && (notifies || (command.spec->flags & kScripting) != 0);
  });
  return last == queue.rend() ? 0 : static_cast<size_t>(queue.rend() - last - 1);
}

// Moves the commands of the shard part out of the queue, and copies the publications that go with them.
std::vector<TransactionCommand> take_shard_part(const Session& session, FinishingTransaction& finishing) {
  const size_t recorded_end = end_of_recorded_publications(session, finishing.queue);
  std::vector<TransactionCommand> part;
  for (size_t i = 0; i < finishing.queue.size(); ++i) {
    TransactionCommand& command = finishing.queue[i];
    if (needs_shard(*command.spec)) {
      part.push_back({command.spec, command.database, std::move(command.arguments)});
    } else if (i < recorded_end && is_publication(*command.spec)) {
      part.push_back({command.spec, command.database, OwnedArguments(command.arguments.words())});
      ++finishing.recorded_publications;
      finishing.recorded_receivers.push_back(
          session.host.pubsub().count_receivers(command.arguments.words()[1], command.spec->keys.first != 0));
    }
  }
  return part;
}

// Commands that need no shard are among them: first the shard part, then these.
Outcome run_mixed(Call& call, const Router::Route& route, std::vector<TransactionCommand> queue) {
  ClientHost& host = call.session->host;
  auto finishing = std::make_unique<FinishingTransaction>();
  finishing->exec = call.spec;
  finishing->queue = std::move(queue);
  std::vector<TransactionCommand> for_shard = take_shard_part(*call.session, *finishing);
  finishing->lets_others_pass = for_shard.size() == finishing->queue.size();
  if (for_shard.empty() && call.session->watched.empty()) {
    host.post(host.index(), [to = call.session->reply_address, finishing = std::move(finishing)](
                                ClientHost& self) mutable { begin_finishing(self, to, std::move(finishing)); });
    return Outcome::kLater;
  }
  std::unique_ptr<Task> task = exec_task(call, route, std::move(for_shard));
  task->on_done = [finishing = std::move(finishing)](ClientHost& origin, Task& done, std::string_view replies) mutable {
    const Transaction& transaction = *done.as<Transaction>();
    if (transaction.aborted || transaction.refused) return finish_shard_part(origin, done, replies);
    count_forwarded_commands(origin, done, replies);
    auto from_shard = done.as<Transaction>()->commands.begin();
    for (TransactionCommand& command : finishing->queue) {
      if (!needs_shard(*command.spec)) continue;
      while (!needs_shard(*from_shard->spec)) ++from_shard;
      command.arguments = std::move((from_shard++)->arguments);
    }
    finishing->shard_replies = replies;
    std::string().swap(done.as<Transaction>()->replies);
    finishing->shard_reply_ends = transaction.reply_ends;
    finishing->instead = transaction.instead;
    begin_finishing(origin, done.reply_to, std::move(finishing));
  };
  if (!host.dispatcher().enqueue_if_waiting(call.session->connection, task)) host.submit_to_owner(std::move(task));
  return Outcome::kLater;
}

void sample_transaction(TrafficSampler& sampler, const Session& session, const std::vector<TransactionCommand>& queue) {
  SampledRequest request = SampledRequest::of_transaction();
  for (const TransactionCommand& command : queue) {
    sampler.count_keys(*command.spec, command.arguments.words());
    request.add_queued(*command.spec, command.arguments.words());
  }
  for (const WatchedKey& key : session.watched.keys()) request.add_watched(key.name);
  sampler.add_request(request);
}

Outcome multi(Call& call) {
  if (call.session->has(kInMulti)) return reply_error(call, "ERR MULTI calls can not be nested");
  call.session->set(kInMulti);
  call.reply().ok();
  return Outcome::kDone;
}

Outcome exec(Call& call) {
  Session& session = *call.session;
  if (!session.has(kInMulti)) return reply_error(call, "ERR EXEC without MULTI");
  const bool failed = session.queue_failed;
  if (session.restricted && !failed) session.host.access().recheck_queue(session);
  const Result<Router::Route> route = route_transaction(session, session.effective);
  std::vector<TransactionCommand> queue = std::move(session.queue);
  session.leave_multi();
  const bool wastes_token = session.effective.id && session.effective.id->is_token() &&
                            !records_all_publications(session, queue) &&
                            std::ranges::any_of(queue, [](const auto& each) { return is_publication(*each.spec); });
  if (failed || !route || wastes_token) session.watched.clear();
  if (failed) return reply_error(call, "EXECABORT Transaction discarded because of previous errors.");
  if (!route) return reply_error(call, route.error().message);
  if (wastes_token)
    return reply_error(call, "ERR with ONCE, a transaction that publishes must write, and must not subscribe");
  follow_selects(queue, session.database);
  for (size_t i = 0; i < queue.size(); ++i)
    session.host.note_command(session, queue[i].database, *queue[i].spec, queue[i].arguments.words(), i);
  if (TrafficSampler* const sampler = session.host.traffic_sampler()) sample_transaction(*sampler, session, queue);
  const bool all_on_shard =
      std::all_of(queue.begin(), queue.end(), [](const TransactionCommand& c) { return needs_shard(*c.spec); });
  if (queue.empty() && session.watched.empty()) {
    call.reply().array(0);
    return Outcome::kDone;
  }
  return all_on_shard ? run_on_shard(call, *route, std::move(queue)) : run_mixed(call, *route, std::move(queue));
}

Outcome discard(Call& call) {
  if (!call.session->has(kInMulti)) return reply_error(call, "ERR DISCARD without MULTI");
  call.session->leave_multi();
  call.session->watched.clear();
  call.reply().ok();
  return Outcome::kDone;
}

// What WATCH answers, given the error that came instead of digests, if one did.
std::string_view end_watch(Session* session, const DigestRequest& digests, std::string_view error) {
  if (!error.empty()) return error;
  if (session == nullptr) return resp::kOk;
  for (const WatchedKey& key : digests.keys) session->watched.add(key);
  return resp::kOk;
}

// The keys count as watched when all shards have answered, and none with an error.
Outcome watch_in_several_shards(Call& call) {
  struct Answers {
    size_t awaited = 0;
    DigestRequest digests;
    std::string error;
  };
  ClientHost& host = call.session->host;
  std::map<ShardId, DigestRequest> requests;
  for (const std::string_view key : call.args.subspan(1))
    requests[call.router->shard_of(key)].keys.push_back({call.session->database, std::string(key), 0});
  const auto answers = std::make_shared<Answers>(Answers{requests.size()});
  for (auto& [shard, request] : requests) {
    std::unique_ptr<Task> task = task_for(call, shard, std::move(request));
    task->on_done = [answers](ClientHost& origin, Task& done, std::string_view error) {
      std::ranges::move(done.as<DigestRequest>()->keys, std::back_inserter(answers->digests.keys));
      if (!error.empty()) answers->error = error;
      if (--answers->awaited != 0) return;
      Connection* const connection = origin.clients().find(done.reply_to.client);
      Session* const watching = connection == nullptr ? nullptr : &connection->session;
      origin.deliver(done.reply_to, end_watch(watching, answers->digests, answers->error), 0);
    };
    host.submit_to_owner(std::move(task));
  }
  return Outcome::kLater;
}

Outcome watch(Call& call) {
  Session& session = *call.session;
  ClientHost& host = session.host;
  if (session.has(kInMulti)) return reply_error(call, "ERR WATCH inside MULTI is not allowed");
  const std::optional<ShardId> shard = call.router->only_shard(*call.spec, call.args);
  if (!shard) return session.is_confined() ? reply_error(call, kCrossSlotError) : watch_in_several_shards(call);
  std::unique_ptr<Task> task = task_for(call, *shard, DigestRequest());
  for (size_t i = 1; i < call.args.size(); ++i) {
    task->as<DigestRequest>()->keys.push_back({session.database, std::string(call.args[i]), 0});
  }
  task->on_done = [](ClientHost& origin, Task& done, std::string_view error) {
    Connection* const connection = origin.clients().find(done.reply_to.client);
    Session* const watching = connection == nullptr ? nullptr : &connection->session;
    origin.deliver(done.reply_to, end_watch(watching, *done.as<DigestRequest>(), error), 0);
  };
  return run_or_submit(host, std::move(task), [&](const Task& done, std::string_view error) {
    call.reply().raw(end_watch(&session, *done.as<DigestRequest>(), error));
  });
}

Outcome unwatch(Call& call) {
  call.session->watched.clear();
  call.reply().ok();
  return Outcome::kDone;
}

constexpr CommandDefaults kDefaults = {.categories = "transaction", .group = "transactions"};

constexpr CommandSpec kCommands[] = {
    {.name = "multi",
     .arity = 1,
     .flags = kFlags,
     .traits = kBeginsTransaction,
     .run = multi,
     .since = "1.2.0",
     .complexity = "O(1)",
     .summary = "Starts a transaction: the commands that follow wait for EXEC"},
    {.name = "exec",
     .arity = 1,
     .flags = kNoscript | kLoading | kStale | kSkipSlowlog | kNotQueued,
     .traits = kRunsTransaction,
     .run = exec,
     .since = "1.2.0",
     .complexity = "that of the commands",
     .summary = "Runs the commands that wait as one atomic step, unless a watched key has changed"},
    {.name = "discard",
     .arity = 1,
     .flags = kFlags,
     .run = discard,
     .since = "2.0.0",
     .complexity = "O(N) for N commands that wait",
     .summary = "Forgets the transaction"},
    {.name = "watch",
     .arity = -2,
     .flags = kFlags,
     .traits = kWatchesKeys,
     .keys = {1, -1, 1},
     .run = watch,
     .key_use = "RO",
     .since = "2.2.0",
     .complexity = "O(N) for N keys",
     .summary = "Makes the next EXEC depend on these keys being unchanged",
     .syntax = "<key:key> …"},
    {.name = "unwatch",
     .arity = 1,
     .flags = kNoscript | kLoading | kStale | kFast | kAllowBusy,
     .run = unwatch,
     .since = "2.2.0",
     .complexity = "O(1)",
     .summary = "Forgets all watched keys"},
};

}  // namespace

CommandFamily transaction_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
