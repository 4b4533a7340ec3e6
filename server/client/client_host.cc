#include "server/client/client_host.h"

#include <algorithm>
#include <set>

#include "formats/json/cache_memory.h"
#include "server/client/access_control.h"
#include "server/client/batch_receiver.h"
#include "server/client/blocked_client.h"
#include "server/client/client_set.h"
#include "server/client/dispatcher.h"
#include "server/client/monitor.h"
#include "server/client/monitor_feed.h"
#include "server/client/pipeline/run_policy.h"
#include "server/client/pubsub/pubsub.h"
#include "server/client/redirector.h"
#include "server/client/rerouting.h"
#include "server/client/row_room.h"
#include "server/client/script_services.h"
#include "server/client/spanning_waits.h"
#include "server/client/tracking/client_tracking.h"
#include "server/client/write_pause.h"
#include "server/config/memory_plan.h"
#include "server/execution/executor.h"
#include "server/execution/transactions/transaction_manager.h"
#include "server/table/key_positions.h"
#include "server/traffic/traffic_sampler.h"

namespace capstan {
namespace {

bool same_resolve_rules(const Settings& before, const Settings& after) {
  return std::ranges::equal(before.resolutions, after.resolutions, [](const ResolveRule& a, const ResolveRule& b) {
    return a.pattern == b.pattern && a.policy == b.policy && a.script == b.script;
  });
}

// The reply window bounds smaller replies. A larger one counts for the whole node from before it is copied for another
// worker, until that worker's connection counts it. `change` is 1 or -1.
void count_as_unsent(ShareCounters& replies, size_t bytes, int64_t change) {
  if (bytes < ReplyWindow::kWindowBytes) [[likely]]
    return;
  replies.bytes.fetch_add(static_cast<uint64_t>(change) * bytes, std::memory_order_relaxed);
  replies.holders.fetch_add(static_cast<uint64_t>(change), std::memory_order_relaxed);
}

}  // namespace

ClientHost::ClientHost(SharedClientState& shared, unsigned index, event_base* base, SettingsSnapshot settings,
                       PeerTransport& peers)
    : ClientContext(shared, index, base),
      peers_(peers),
      stats_(command_count(), figures()),
      mailbox_(index, shared.mailboxes()),
      access_(std::make_unique<AccessControl>(*this)),
      scripts_(std::make_unique<ScriptServices>(*this)),
      executor_(std::make_unique<Executor>(ExecutorHost{turn_, *this, peers}, random())),
      row_room_(std::make_unique<RowRoom>(*this)),
      redirector_(std::make_unique<Redirector>(*this, [this] { clients_->resume_postponed(); })),
      clients_(std::make_unique<ClientSet>(*this)),
      dispatcher_(std::make_unique<Dispatcher>(*this)),
      batch_receiver_(std::make_unique<BatchReceiver>(*this)),
      pubsub_(std::make_unique<PubSub>(*this, shared.workers())),
      tracking_(std::make_unique<ClientTracking>(*this, peers)),
      monitors_(std::make_unique<MonitorFeed>(*this, shared.workers())),
      spanning_waits_(std::make_unique<SpanningWaits>(*this)),
      run_homes_(std::make_unique<RunHomes>()),
      write_pause_(std::make_unique<WritePause>(*this)) {
  shared_.register_host(index, *this);
  turn_.set_growth_hook([this](const MemoryNeed& need) { return row_room_->has_room_for_evaluation(need); });
  adopt_settings(std::move(settings));
}

// A connection may use any part while it is destroyed.
ClientHost::~ClientHost() { clients_->destroy_connections(); }

void ClientHost::adopt_settings(SettingsSnapshot settings) {
  // Other rules give keys with siblings other values.
  if (settings_ && !same_resolve_rules(*settings_, *settings)) tracking_->relay().invalidate_all_caches();
  settings_ = std::move(settings);
  turn_.set_settings(*settings_);
  access_->adopt_settings();
  scripts_->configure(*settings_);
  clients_->shares().configure();
  mailbox_.limit_spare_batches(plan_memory(*settings_).links);
  json::CacheMemory::set_limit(json_memory(*settings_), settings_->io_threads);
  executor_->shards().configure_quorums();
  limits_.max_bulk_bytes = settings_->proto_max_bulk_bytes;
  limits_.max_inline_bytes = settings_->proto_inline_max_bytes;
  set_peer_request_limit(peer_request_bytes_);
  const auto bound = [](const OutputLimit& limit) {
    return std::min<size_t>(limit.hard_bytes == 0 ? SIZE_MAX : limit.hard_bytes, resp::Writer::kNoLimit);
  };
  auto& [evictable, exempt] = hard_output_bytes_;
  evictable = exempt = {bound(settings_->output_limit_normal), bound(settings_->output_limit_pubsub)};
  for (size_t& bytes : evictable) bytes = std::min<size_t>(bytes, settings_->client_memory.hard_bytes);
  set_flag(kLevelRules, settings_->levels.has_patterns() || !settings_->levels.fallback().is_basic());
  executor_->want_events(pubsub_->wanted_event_classes());
  dispatcher_->meter().schedule_sample();
  hot_keys_.set_sampling(settings_->hot_key_sampling);
  for (const CommandLogKind kind : {CommandLogKind::kSlow, CommandLogKind::kLargeRequest, CommandLogKind::kLargeReply})
    stats_.command_log(kind).trim(settings_->command_log(kind).max_entries);
  stats_.set_thresholds(settings_->slow_log.threshold, settings_->latency_threshold_ms);
  stats_.set_size_thresholds(settings_->large_request_log.threshold, settings_->large_reply_log.threshold);
}

void ClientHost::set_peer_request_limit(uint64_t bytes) {
  peer_request_bytes_ = bytes;
  turn_.set_request_limit(std::min(settings_->request_limit.bytes, bytes));
}

// The source stops reporting changes of the keys that have moved. Until it erases them, it may still serve a LOCAL read
// of one, so caches are invalidated twice.
void ClientHost::adopt_layout(cluster::LayoutSnapshot layout) {
  const uint64_t revision = layout->revision;
  const std::optional<cluster::SlotTransfer>& before = executor_->gate().layout().transfer;
  const bool begins_erasing =
      before && before->phase == cluster::TransferPhase::kAcquired && layout->transfer != before;
  const bool invalidates = begins_erasing || layout->table_epoch != slot_table().epoch();
  executor_->adopt_layout(std::move(layout));
  if (invalidates) tracking_->relay().invalidate_all_caches();
  set_flag(kSlotsClosed, executor_->gate().is_closed());
  if (!executor_->gate().is_closed()) clients_->resume_postponed();
  for (unsigned i = 0; revision != 0 && i < workers(); ++i)
    mailbox_.post(i, [this, i, revision] { shared_.host(i).executor_->worker_adopted(revision, workers()); });
  const SlotTable& table = slot_table();
  std::set<unsigned> owners;
  for (const ShardId shard : table.open_ids()) owners.insert(owner(shard));
  owners_.assign(owners.begin(), owners.end());
  redirector_->adopt_slot_table(table);
}

void ClientHost::receive_batches() {
  const RequestGrouper::Scope scope = executor_->allow_groups();
  mailbox_.receive([this](Batch& batch) { batch_receiver_->receive(batch); });
}

void ClientHost::submit_to_owner(std::unique_ptr<Task> task) {
  const unsigned worker = owner(task->shard);
  if (worker == index()) return executor_->submit(std::move(task));
  mailbox_.outgoing(worker).add_task(std::move(task));
}

void ClientHost::deliver(const ReplyAddress& to, std::string_view reply, uint64_t weight) {
  if (to.worker != index()) {
    count_as_unsent(shared_.counters().replies, reply.size(), 1);
    mailbox_.outgoing(to.worker).add_reply(to, reply, weight);
    return count_in_transit(to, reply.size());
  }
  if (observer != nullptr) observer->delivered(to, reply);
  Connection* const connection = clients_->find(to.client);
  if (connection != nullptr) {
    connection->deliver(to.place, to.part, reply, weight);
    // Hundreds of large replies may arrive in one loop iteration.
    if (reply.size() >= ClientEviction::kSmallBytes && !dispatcher_->is_busy())
      clients_->eviction().after_commands(*connection);
  } else if (to.client == ScriptServices::kClient) {
    scripts_->deliver(to.place, reply);
  }
}

void ClientHost::count_in_transit(const ReplyAddress& to, size_t bytes) {
  if (bytes < ReplyWindow::kLargeReplyBytes) return;
  const ReplyWindow::Destination receiver{to.worker, false};
  const uint64_t total = executor_->reply_window().sent(receiver, to.client, bytes);
  const auto acknowledge = [=](ClientHost& self) {
    count_as_unsent(self.shared_.counters().replies, bytes, -1);
    self.executor_->reply_window().acknowledged(receiver, total);
  };
  post(to.worker, [sender = index(), acknowledge](ClientHost& other) { other.post(sender, acknowledge); });
}

void ClientHost::finish_task(std::unique_ptr<Task> task, std::string_view reply) {
  // These belong to the shard's worker.
  task->freshness.read_ticket = {};
  task->state.reset();
  task->reservations.reset();
  const ReplyAddress to = task->reply_to;
  count_as_unsent(shared_.counters().replies, reply.size(), 1);
  post(to.worker, [task = std::move(task), bytes = std::string(reply)](ClientHost& origin) mutable {
    origin.note_positions(*task);
    Transaction* const transaction = task->as<Transaction>();
    const std::string& kept = transaction != nullptr ? transaction->replies = std::move(bytes) : bytes;
    task->on_done ? task->on_done(origin, *task, kept) : origin.deliver(task->reply_to, kept, 0);
  });
  count_in_transit(to, reply.size());
}

// These messages reach the shards' workers before the client's next command.
void ClientHost::note_positions(const Task& task) {
  if (task.spanning->positions.empty() || clients_->find(task.reply_to.client) == nullptr) return;
  bool may_swap = false;
  if (task.spanning->positions.size() >= slot_table().size()) {
    task.for_each_command(
        [&](const CommandSpec& spec, Database, auto) { may_swap |= spec.is(kSwapsDatabases | kInvokesScript); });
  }
  for (const auto& [shard, position] : task.spanning->positions) {
    auto note = [key = ClientShard(task.reply_to.client, shard), at = position, may_swap](ClientHost& worker) {
      worker.executor_->sessions().transaction_ended(key, at, may_swap);
    };
    owner(shard) == index() ? note(*this) : post(owner(shard), note);
  }
}

void ClientHost::reroute(std::unique_ptr<Task> task) {
  const uint32_t to = task->reply_to.worker;
  post(to, [task = std::move(task)](ClientHost& origin) mutable { route_again(origin, std::move(task)); });
}

void ClientHost::finish_branch_request(std::unique_ptr<Task> task, std::string_view reply) {
  const uint64_t place = task->reply_to.place;
  if (task->reply_to.worker == index()) return executor_->transactions().client().receive(place, reply);
  post(task->reply_to.worker, [place, bytes = std::string(reply)](ClientHost& sender) {
    sender.executor_->transactions().client().receive(place, bytes);
  });
}

void ClientHost::collect_unsettled_writes(const Task& task, std::move_only_function<void(ShardClocks)> done) {
  // Only this worker touches it.
  struct Collection {
    size_t awaited;
    ShardClocks writes;
    std::move_only_function<void(ShardClocks)> done;
  };
  const auto collection = std::make_shared<Collection>(Collection{owners_.size(), {}, std::move(done)});
  const uint64_t client = task.reply_to.client;
  const bool session = task.consistency.session;
  const TaskKeys keys = TaskKeys::of(task);
  for (const unsigned worker : owners_) {
    post(worker, [client, session, keys, collection, asker = index()](ClientHost& other) {
      other.post(asker, [collection, writes = other.executor_->sessions().unsettled_writes(client, session, keys)](
                            ClientHost&) mutable {
        collection->writes.merge(writes);
        if (--collection->awaited == 0) std::exchange(collection->done, nullptr)(std::move(collection->writes));
      });
    });
  }
}

bool ClientHost::reaches_most_nodes() const {
  const std::optional<cluster::Nodes>& nodes = settings().cluster;
  if (!nodes) return true;
  int balance = 0;
  for (unsigned number = 0; number < nodes->all.size(); ++number) {
    const cluster::Node& node = nodes->all[number];
    const bool is_reached = node.name == nodes->me || (peers_.connected(number) && !peers_.is_dead(number));
    if (!node.removed) balance += is_reached ? 1 : -1;
  }
  return balance > 0;
}

std::string_view ClientHost::leader_of(ShardId shard) const { return redirector_->leader_of(shard); }

std::span<const ShardId> ClientHost::long_leaderless_shards() const { return redirector_->long_leaderless_shards(); }

void ClientHost::expect_memory(uint64_t bytes) { row_room_->expect(bytes); }

bool ClientHost::holds_back_for_memory(const ClientShard& queue) { return row_room_->holds_back(queue); }

void ClientHost::run_decided(const ReplyAddress& run) {
  post(run.worker, [run](ClientHost& origin) {
    if (Connection* const connection = origin.clients_->find(run.client)) connection->pipeline.note_decision(run.place);
  });
}

void ClientHost::share_end(uint64_t client, const RequestEnd& end) {
  for (unsigned i = 0; i < workers(); ++i) {
    if (i != index()) post(i, [client, end](ClientHost& other) { other.executor_->timeouts().add_end(client, end); });
  }
}

void ClientHost::task_blocked(const Task& task) {
  if (observer != nullptr) observer->blocked(task.shard, task.reply_to.client);
  if (task.blocking->probe_waited_ms && task.spec->keys.streams != 0) {
    post(task.reply_to.worker,
         [client = task.reply_to.client, words = OwnedArguments(task.words()), point = task.awaited().resume_point](
             ClientHost& origin) { origin.spanning_waits().fix_stream_starts(client, words.words(), point); });
  }
  post(task.reply_to.worker,
       [key = ClientShard(task)](ClientHost& origin) { client_blocks(origin, key.client, key.shard); });
}

std::shared_ptr<const bool> ClientHost::publish_events(std::span<const Event> events) {
  const PendingDelivery delivery = pubsub_->publish_events(events);
  return delivery ? std::shared_ptr<const bool>(delivery, &delivery->done) : nullptr;
}

void ClientHost::note_command(Session& session, Database database, const CommandSpec& spec,
                              std::span<const std::string_view> words, std::optional<size_t> queued_at) {
  if (spec.scope != Scope::kConnection && (spec.flags & kAdmin) == 0) {
    if (hot_keys_.is_sample()) sample_keys(database, spec, words);
    if (traffic_sampler_ && !queued_at) sample_traffic(spec, words);  // EXEC samples its queue as one request
  }
  if (!AuditLog::covers(spec, words)) return;
  AuditLog& log = shared_.audit();
  if (auto entry = log.command(AuditLog::Source::kClient, AuditLog::actor_of(session), database, spec, words))
    session.audited.add(log, std::move(*entry), session.connection.next_place(), queued_at);
}

// The keys of a long command are sampled in turn.
void ClientHost::sample_keys(Database database, const CommandSpec& spec, std::span<const std::string_view> words) {
  constexpr size_t kMostSampledKeys = 32;
  const uint64_t weight = hot_keys_.take_sample();
  size_t keys = 0;
  for_each_key(spec, words, [&keys](size_t) { ++keys; });
  const size_t stride = 1 + keys / kMostSampledKeys;
  size_t position = random_.below(stride);
  for_each_key(spec, words, [&](size_t key) {
    if (position++ % stride == 0) hot_keys_.add(database, words[key], (spec.flags & kWrite) != 0, weight * stride);
  });
}

void ClientHost::set_traffic_sampler(std::unique_ptr<TrafficSampler> sampler) { traffic_sampler_ = std::move(sampler); }

void ClientHost::sample_traffic(const CommandSpec& spec, std::span<const std::string_view> words) {
  traffic_sampler_->add_command(spec, words);
}

LoggedWords ClientHost::loggable_words(const CommandSpec& spec, std::span<const std::string_view> words) const {
  if ((spec.flags & kSkipSlowlog) != 0) return {};
  return (spec.flags & (kAllSecret | kSomeSecret)) == 0 ? LoggedWords(words) : LoggedWords(redacted(spec, words));
}

void ClientHost::account_waited(WaitingCommand& command, std::string_view reply, uint64_t client) {
  const CommandSpec* const spec = std::exchange(command.spec, nullptr);
  if (spec == nullptr || !spec->number) return;
  const int64_t waited_ns = command.waited_ns();
  stats_.count_command(*spec->number, waited_ns, reply);
  const CommandCost cost{waited_ns, command.large_request_bytes, reply.size()};
  if (is_notable(cost)) [[unlikely]]
    account_notable(*spec, command.words, cost, client, index());
}

void ClientHost::account_notable(const CommandSpec& spec, const LoggedWords& words, const CommandCost& cost,
                                 uint64_t client, unsigned client_worker) {
  if (stats_.reaches_latency_monitor(cost.elapsed_ns)) {
    stats_.latency_monitor().add((spec.flags & kFast) != 0 ? "fast-command" : "command", turn_.now_ms() / 1000,
                                 cost.elapsed_ns / 1'000'000);
  }
  const auto log = [&](CommandLogKind kind, auto value) {
    log_command(kind, static_cast<int64_t>(value), words, client, client_worker);
  };
  if (stats_.reaches_slow_log(cost.elapsed_ns)) log(CommandLogKind::kSlow, cost.elapsed_ns / 1000);
  if (cost.large_request_bytes != 0) log(CommandLogKind::kLargeRequest, cost.large_request_bytes);
  if (stats_.is_large_reply(cost.reply_bytes)) log(CommandLogKind::kLargeReply, cost.reply_bytes);
}

void ClientHost::log_command(CommandLogKind kind, int64_t value, const LoggedWords& words, uint64_t client,
                             unsigned client_worker) {
  // Only the client's worker knows its name and address.
  if (client_worker != index())
    return post(client_worker,
                [=](ClientHost& other) { other.log_command(kind, value, words, client, client_worker); });
  const size_t max_entries = settings_->command_log(kind).max_entries;
  if (words.empty() || max_entries == 0) return;
  const Connection* const connection = clients_->find(client);
  CommandLogEntry& entry = stats_.command_log(kind).add(max_entries);
  entry.id = shared_.next_log_id(kind);
  entry.time_s = turn_.now_ms() / 1000;
  entry.value = value;
  entry.words = words;
  entry.peer_address = connection != nullptr ? connection->session.peer_address : std::string_view();
  entry.client_name = connection != nullptr ? connection->session.name : std::string_view();
}

}  // namespace capstan
