#include "server/client/client_host.h"

#include <algorithm>
#include <set>

#include "server/client/blocked_client.h"
#include "server/client/monitor.h"
#include "server/client/tracking/client_tracking.h"
#include "server/execution/transactions/transaction_manager.h"

namespace capstan {
namespace {

bool same_resolve_rules(const Settings& before, const Settings& after) {
  return std::equal(before.resolutions.begin(), before.resolutions.end(), after.resolutions.begin(),
                    after.resolutions.end(), [](const ResolveRule& a, const ResolveRule& b) {
                      return a.pattern == b.pattern && a.policy == b.policy && a.script == b.script;
                    });
}

}  // namespace

ClientHost::ClientHost(SharedClientState& shared, unsigned index, event_base* base, SettingsSnapshot settings,
                       PeerTransport& peers)
    : shared_(shared),
      base_(base),
      turn_(index),
      random_(static_cast<uint64_t>(monotonic_ns()) + index),
      stats_(command_count()),
      mailbox_(index, shared.mailboxes()),
      executor_({turn_, *this, peers}, random_.next()),
      dispatcher_(*this),
      redirector_(*this),
      pubsub_(*this, shared.workers()),
      tracking_(std::make_unique<ClientTracking>(*this, peers)),
      monitors_(*this, shared.workers()),
      clients_(*this) {
  shared_.register_host(index, *this);
  adopt_settings(std::move(settings));
}

ClientHost::~ClientHost() = default;

void ClientHost::adopt_settings(SettingsSnapshot settings) {
  // Other rules give keys with siblings other values.
  if (settings_ && !same_resolve_rules(*settings_, *settings)) tracking_->relay().invalidate_all_caches();
  settings_ = std::move(settings);
  turn_.set_settings(*settings_);
  access_.adopt_settings();
  scripts_.configure(*settings_);
  executor_.shards().configure_quorums();
  limits_.max_bulk_bytes = settings_->proto_max_bulk_bytes;
  limits_.max_inline_bytes = settings_->proto_inline_max_bytes;
  const auto bound = [](const OutputLimit& limit) {
    return std::min<size_t>(limit.hard_bytes == 0 ? SIZE_MAX : limit.hard_bytes, resp::Writer::kNoLimit);
  };
  hard_output_bytes_ = {bound(settings_->output_limit_normal), bound(settings_->output_limit_pubsub)};
  set_flag(kLevelRules, settings_->levels.has_patterns() || !settings_->levels.fallback().is_basic());
  executor_.want_events(pubsub_.wanted_event_classes());
  dispatcher_.meter().schedule_sample();
  stats_.slow_log().trim(settings_->slowlog_max_len);
  stats_.set_thresholds(settings_->slowlog_slower_than_us, settings_->latency_threshold_ms);
}

void ClientHost::adopt_slot_table(const SlotTable& table) {
  turn_.set_slot_table(table);
  std::set<unsigned> owners;
  for (const ShardId shard : table.ids()) owners.insert(owner(shard));
  owners_.assign(owners.begin(), owners.end());
  redirector_.adopt_slot_table(table);
}

void ClientHost::receive_batches() {
  struct Receiver {
    ClientHost& worker;
    void command(const ForwardedCommand& command, std::span<const std::string_view> arguments) {
      worker.executor_.run_forwarded(command, arguments);
    }
    void reply(const ForwardedReply& reply, std::string_view bytes) { worker.deliver(reply.to, bytes, reply.weight); }
    void action(Action& action) { action(); }
  };
  mailbox_.receive(Receiver{*this});
}

void ClientHost::submit(unsigned worker, std::unique_ptr<Task> task) {
  if (worker == index()) return executor_.submit(std::move(task));
  post(worker, [task = std::move(task)](ClientHost& owner) mutable { owner.executor_.submit(std::move(task)); });
}

void ClientHost::deliver(const ReplyAddress& to, std::string_view reply, uint64_t weight) {
  if (to.worker != index()) return send_to_worker(to, reply, weight);
  Connection* const connection = clients_.find(to.client);
  if (connection != nullptr) connection->deliver(to.place, to.part, reply, weight);
}

void ClientHost::send_to_worker(const ReplyAddress& to, std::string_view reply, uint64_t weight) {
  mailbox_.outgoing(to.worker).add_reply(to, reply, weight);
  if (reply.size() < ReplyWindow::kLargeReplyBytes) return;
  const ReplyWindow::Destination receiver{to.worker, false};
  const uint64_t total = executor_.reply_window().sent(receiver, to.client, reply.size());
  const auto acknowledge = [=](ClientHost& self) { self.executor_.reply_window().acknowledged(receiver, total); };
  post(to.worker, [sender = index(), acknowledge](ClientHost& other) { other.post(sender, acknowledge); });
}

void ClientHost::finish_task(std::unique_ptr<Task> task, std::string_view reply) {
  // These belong to the shard's worker.
  task->read_ticket = {};
  task->state.reset();
  task->reservations.reset();
  const uint32_t to = task->reply_to.worker;
  post(to, [task = std::move(task), bytes = std::string(reply)](ClientHost& origin) {
    origin.note_positions(*task);
    task->on_done ? task->on_done(origin, *task, bytes) : origin.deliver(task->reply_to, bytes, 0);
  });
}

// These messages reach the shards' workers before the client's next command.
void ClientHost::note_positions(const Task& task) {
  if (task.positions.empty() || clients_.find(task.reply_to.client) == nullptr) return;
  for (const auto& [shard, position] : task.positions) {
    auto note = [key = ClientShard(task.reply_to.client, shard), at = position](ClientHost& worker) {
      worker.executor_.sessions().transaction_ended(key, at);
    };
    owner(shard) == index() ? note(*this) : post(owner(shard), note);
  }
}

void ClientHost::submit_to_owner(std::unique_ptr<Task> task) {
  const unsigned worker = owner(task->shard);
  submit(worker, std::move(task));
}

void ClientHost::finish_branch_request(std::unique_ptr<Task> task, std::string_view reply) {
  const uint64_t place = task->reply_to.place;
  if (task->reply_to.worker == index()) return executor_.transactions().client().receive(place, reply);
  post(task->reply_to.worker, [place, bytes = std::string(reply)](ClientHost& sender) {
    sender.executor_.transactions().client().receive(place, bytes);
  });
}

void ClientHost::collect_unsettled_writes(uint64_t client, absl::AnyInvocable<void(ShardClocks)> done) {
  // Only this worker touches it.
  struct Collection {
    size_t awaited;
    ShardClocks writes;
    absl::AnyInvocable<void(ShardClocks)> done;
  };
  const auto collection = std::make_shared<Collection>(Collection{owners_.size(), {}, std::move(done)});
  for (const unsigned worker : owners_) {
    post(worker, [client, collection, asker = index()](ClientHost& other) {
      other.post(asker,
                 [collection, writes = other.executor_.sessions().unsettled_writes(client)](ClientHost&) mutable {
                   collection->writes.merge(writes);
                   if (--collection->awaited == 0)
                     std::exchange(collection->done, nullptr)(std::move(collection->writes));
                 });
    });
  }
}

void ClientHost::count_weak_transaction() { ++executor_.transactions().statistics().weak_requests; }

void ClientHost::task_blocked(const Task& task) {
  post(task.reply_to.worker,
       [key = ClientShard(task)](ClientHost& origin) { client_blocks(origin, key.client, key.shard); });
}

std::shared_ptr<const bool> ClientHost::publish_events(std::span<const Event> events) {
  const PendingDelivery delivery = pubsub_.publish_events(events);
  return delivery ? std::shared_ptr<const bool>(delivery, &delivery->done) : nullptr;
}

SlowLogWords ClientHost::loggable_words(const CommandSpec& spec, std::span<const std::string_view> words) const {
  if ((spec.flags & kSkipSlowlog) != 0) return {};
  return (spec.flags & (kAllSecret | kSomeSecret)) == 0 ? SlowLogWords(words) : SlowLogWords(redacted(spec, words));
}

void ClientHost::account_waited(WaitingCommand& command, std::string_view reply, uint64_t client) {
  const CommandSpec* const spec = std::exchange(command.spec, nullptr);
  if (spec == nullptr) return;
  const int64_t waited_ns = command.waited_ns();
  stats_.count_command(command_number(*spec), waited_ns, reply);
  if (stats_.reaches_any_threshold(waited_ns)) [[unlikely]]
    account_slow(*spec, command.words, waited_ns, client, index());
}

void ClientHost::account_slow(const CommandSpec& spec, const SlowLogWords& words, int64_t elapsed_ns, uint64_t client,
                              unsigned client_worker) {
  if (stats_.reaches_latency_monitor(elapsed_ns)) {
    stats_.latency_monitor().add((spec.flags & kFast) != 0 ? "fast-command" : "command", turn_.now_ms() / 1000,
                                 elapsed_ns / 1'000'000);
  }
  if (!stats_.reaches_slow_log(elapsed_ns) || words.empty() || settings_->slowlog_max_len == 0) return;
  SlowLogEntry entry;
  entry.id = shared_.next_slow_log_id();
  entry.time_s = turn_.now_ms() / 1000;
  entry.elapsed_us = elapsed_ns / 1000;
  entry.words = words.unpack();
  const auto add = [client](ClientHost& worker, SlowLogEntry complete) {
    if (const Connection* const connection = worker.clients_.find(client)) {
      complete.peer_address = connection->session.peer_address;
      complete.client_name = connection->session.name;
    }
    worker.stats_.slow_log().add(std::move(complete), worker.settings_->slowlog_max_len);
  };
  // Only the client's worker knows its name and address.
  if (client_worker == index()) return add(*this, std::move(entry));
  post(client_worker, [add, entry = std::move(entry)](ClientHost& worker) mutable { add(worker, std::move(entry)); });
}

}  // namespace capstan
