#include "server/node/worker/worker.h"

#include <algorithm>

#include "cluster/net/address.h"
#include "formats/json/text.h"
#include "server/client/client_set.h"
#include "server/client/row_room.h"
#include "server/client/tracking/client_tracking.h"
#include "server/config/tls_contexts.h"
#include "server/execution/executor.h"
#include "server/execution/transactions/transaction_manager.h"
#include "server/node/layout_keeper.h"
#include "server/node/node.h"
#include "server/node/sentinel/client_address.h"
#include "server/node/sentinel/leader_watch.h"
#include "server/node/standby_job.h"
#include "server/node/worker/deadline_timer.h"
#include "server/node/worker/publication_relay.h"
#include "server/node/worker/shard_lifecycle.h"
#include "server/node/worker/stranded_transfers.h"
#include "server/node/worker/worker_charges.h"
#include "server/process/fiber.h"
#include "server/process/log.h"
#include "server/process/memory_use.h"
#include "server/shard/store_maintenance.h"
#include "server/shard/transactions/participant.h"

namespace capstan {
namespace {

event_base* new_event_base() {
  event_config* const config = event_config_new();
  event_config_set_flag(config, EVENT_BASE_FLAG_NOLOCK);
  event_config_require_features(config, EV_FEATURE_ET);
  event_base* const base = event_base_new_with_config(config);
  event_config_free(config);
  CHECK(base != nullptr);
  return base;
}

}  // namespace

Worker::Worker(Node& node, unsigned index, SettingsSnapshot settings, const ShardResources& resources)
    : node_(node),
      base_(new_event_base(), &event_base_free),
      completions_([this] { wake(); }),
      outbox_(node.peer_states()),
      host_(node.client_state(), index, base(), std::move(settings), outbox_),
      lifecycle_(std::make_unique<ShardLifecycle>(
          host_, resources, completions_,
          [this](ShardId shard, const consensus::Message& message) { send_raft(shard, message); })),
      publication_relay_(std::make_unique<PublicationRelay>(host_, node.peer_states(), outbox_)),
      leader_watch_(std::make_unique<LeaderWatch>(*this)),
      copy_installer_(std::make_unique<CopyInstaller>()) {
  host_.turn().set_active_protocol(node.active_protocol());
  if (index == 0 && host_.settings().cluster) host_.shared().set_remote_subscribers(*publication_relay_);
  wake_event_ = event_new(
      base(), host_.mailbox().wake_descriptor(), EV_READ | EV_PERSIST | EV_ET, [](evutil_socket_t, short, void*) {},
      nullptr);
  tick_event_ = event_new(base(), -1, EV_PERSIST, &Worker::on_tick, this);
}

Worker::~Worker() {
  journal_.reset();  // its threads wake this one
  event_free(wake_event_);
  event_free(tick_event_);
}

Result<> Worker::start(std::unique_ptr<lmdb_store::Journal> journal, bool tail_cut) {
  journal_ = std::move(journal);
  syncs_.emplace(*journal_);
  return lifecycle_->start(*journal_, tail_cut);
}

// ---- the loop

void Worker::run() {
  const timeval interval{0, kTickMs * 1000};
  CHECK(event_add(wake_event_, nullptr) == 0 && event_add(tick_event_, &interval) == 0);
  DeadlineTimer timer(base());
  while (!finishing_) {
    begin_turn(!more_to_do_ && host_.mailbox().begin_sleep());
    if (const int64_t deadline_ns = end_turn(); !more_to_do_) timer.wake_by(deadline_ns);
  }
  executor().transactions().stop();
  close_shards();
  release_held();
}

void Worker::begin_turn(bool waits) {
  event_base_loop(base(), waits ? EVLOOP_ONCE : EVLOOP_ONCE | EVLOOP_NONBLOCK);
  host_.mailbox().end_sleep();
  ++host_.figures()["eventloop_turns"];
  journal_->watch_space();
  disk_watch_.turn(*journal_, host_.turn(), executor().shards(), node_.workers());
  clients().process_received();
  host_.receive_batches();
  if (completions_.drain() > 0) executor().shards().wake_all();
  lifecycle_->turn();
  clients().departures().turn();
  clients().resume_connections();
  host_.row_room().resume();
  more_to_do_ = executor().run_ready();
  host_.mailbox().run_posted();
  end_group_turns();
}

int64_t Worker::end_turn() {
  const bool needs_sync = !make_durable();
  groups_written();
  serve_sync_waiters();
  release_held();
  stats().operations().end_turn(journal_->written(), journal_->synced(), needs_sync);
  if (clients().send(journal_->written(), needs_sync, started_rounds_ + 1)) start_sync_round();
  host_.mailbox().send(journal_->written(), needs_sync);
  more_to_do_ |= executor().turn(now_ms());
  // What background work has to say to other workers leaves in the next turn.
  more_to_do_ |= clients().has_work() || host_.mailbox().has_work();
  clients().free_retired();
  const int64_t deadline_ns = more_to_do_ ? 0 : next_deadline();
  more_to_do_ = deadline_ns == 0;
  host_.turn().scripts().end_turn();
  host_.turn().end();
  return deadline_ns;
}

// In a cluster the loop runs about once per heartbeat. After a much longer gap a Raft group assumes that the process
// was suspended, and does not campaign (Group::tick). The extra quarter lets the leader's heartbeat wake a follower
// first.
int64_t Worker::next_deadline() {
  const int64_t timeout_ms =
      std::min({executor().next_timeout_ms(), clients().shares().next_turn_ms(), host_.row_room().next_turn_ms()});
  if (node_.peers() == nullptr && timeout_ms == INT64_MAX) return INT64_MAX;
  int64_t wait_ms = node_.peers() != nullptr ? std::min(kTickMs, settings().heartbeat_ms * 5 / 4) : kTickMs;
  if (timeout_ms != INT64_MAX) wait_ms = std::clamp<int64_t>(timeout_ms - monotonic_ms(), 0, wait_ms);
  const int64_t now = boot_ns();
  const int64_t deadline = std::min({now + wait_ms * consensus::kMillisecond, executor().shards().next_deadline(),
                                     syncs_->deadline(executor().shards().sync_demand())});
  if (deadline <= now) return 0;
  // The more shards there are, the more deadlines share a wake-up.
  const int64_t shards = std::ssize(executor().shards().observe());
  const int64_t step = std::clamp<int64_t>(shards, 2, 16) * consensus::kMillisecond / 4;
  return (deadline / step + 1) * step;
}

void Worker::on_tick(evutil_socket_t, short, void* self) { static_cast<Worker*>(self)->tick(); }

void Worker::tick() {
  const int64_t now = monotonic_now_ms();
  if (settings().append_fsync == Fsync::kEverySecond && now - last_sync_request_ms_ >= 1000 &&
      journal_->synced() < journal_->written()) {
    last_sync_request_ms_ = now;
    journal_->request_sync();
  }
  if (node_.peers() != nullptr) {
    host_.redirector().tick();
    executor().check_deadlines();
    mend_groups();
    for (const auto& shard : executor().shards()) {
      if (shard->replica().exists()) shard->control().set_repair_interval(settings().anti_entropy_interval_ms);
    }
    requests_.tick(now);
    apply_member_state(*this);
    watch_stranded_transfers(*this);
    if (index() == 0) {
      node_.peers()->gate().tick();
      node_.peers()->clock_guard().tick();
      node_.peers()->gossip().tick();
      publication_relay_->tick();
      node_.peers()->refresh_compatibility();
      share_request_limit();
    }
  }
  for (const auto& shard : executor().shards()) {
    shard->maintenance().configure_scrubs(settings().scrub_rate, settings().scrub_interval_ms);
    node_.directory().record_flushed(shard->id(), shard->flushed_position());
  }
  if (index() == 0) {
    node_.layouts().watch_shards(now);
    node_.observer().tick();
    node_.tls_reloader().tick(now);
    if (settings().machine_memory != 0) purge_memory_near(settings().machine_memory);
    host_.shared().audit().tick(now);
  }
  host_.hot_keys().tick(now);
  copy_installer_->tick(*this);
  disk_watch_.tick();
  stats().sample_rates(now);
  clients().tick(now);
  host_.dispatcher().scratch().clear();  // frees the memory of a large reply
  json::trim_caches();
  Fiber::free_unused_stacks();
  host_.shared().ledger().update(charges_, measure_charges(*this, clients().memory_bytes()));
  host_.row_room().adjust();
}

void Worker::share_request_limit() {
  const cluster::ClusterMap* const map = executor().shards().placement();
  const uint64_t bytes = map != nullptr ? node_.peers()->compatibility().lowest_request_limit(*map) : UINT64_MAX;
  if (std::exchange(peer_request_bytes_, bytes) != bytes)
    post_to_all([bytes](Worker& worker) { worker.host().set_peer_request_limit(bytes); });
}

// ---- durability

bool Worker::make_durable() {
  const lmdb_store::Position before = journal_->written();
  const Result<lmdb_store::Position> written = journal_->write();
  if (!written) fail_stop(written.error());
  if (journal_->failed()) fail_stop(journal_->failure());
  if (journal_->synced() >= *written) return true;
  // In a cluster each reply has its own condition (PendingReplies).
  const bool is_clustered = node_.peers() != nullptr;
  const bool holds_replies = !is_clustered && settings().append_fsync == Fsync::kAlways;
  if (holds_replies) {
    if (const Result<> synced = syncs_->sync_now_or_soon(before); !synced) fail_stop(synced.error());
  } else if (executor().replies_await_sync()) {
    syncs_->sync_soon();
  } else if (is_clustered) {
    syncs_->serve(executor().shards().sync_demand(), boot_ns());
  }
  return !holds_replies || journal_->synced() >= *written;
}

void Worker::release_held() {
  const lmdb_store::Position synced = journal_->synced();
  clients().release({synced, synced_rounds_});
  host_.mailbox().release(synced);
}

void Worker::when_synced(Callback done) { sync_waiters_.push_back({0, false, std::move(done)}); }

// After the turn's write: what was evaluated when a waiter came lies below the journal's end now.
void Worker::serve_sync_waiters() {
  for (SyncWaiter& waiter : sync_waiters_) {
    if (waiter.asked) continue;
    waiter.asked = true;
    waiter.position = journal_->written();
    if (journal_->synced() < waiter.position) journal_->request_sync();
  }
  while (!sync_waiters_.empty() && sync_waiters_.front().position <= journal_->synced()) {
    Callback done = std::move(sync_waiters_.front().done);
    sync_waiters_.pop_front();
    done(*this);
  }
}

// A write may lie in any worker's journal, and so may the writes that it has read. The syncs run on the journals' own
// threads, so only the connections that have asked for the round wait.
void Worker::start_sync_round() {
  const auto left = std::make_shared<unsigned>(node_.workers());  // only this worker's thread uses it
  const auto count = [left, round = ++started_rounds_](Worker& origin) {
    if (--*left == 0) origin.synced_rounds_ = std::max(origin.synced_rounds_, round);
  };
  const auto report = [count, origin = index()](Worker& worker) {
    worker.index() == origin ? count(worker) : worker.post(origin, count);
  };
  post_to_all([report](Worker& worker) { worker.when_synced(report); });
}

void Worker::fail_stop(const Error& error) {
  // Never retried: after a failed write or fdatasync nobody knows what the disk holds (model, Journal).
  check_failed(__FILE__, __LINE__, "the journal can be written", error.message);
}

// ---- other workers

Worker& worker_of(const Session& session) { return session.host.shared().node()->worker(session.host.index()); }

Worker& Worker::worker_at(unsigned index) { return node_.worker(index); }

void Worker::on_every_worker(const std::function<void(Worker&)>& fn, const std::function<void(Worker&)>& done) {
  // Touched on this worker's thread alone.
  auto left = std::make_shared<unsigned>(node_.workers());
  const unsigned self = index();
  for (unsigned i = 0; i < node_.workers(); ++i) {
    post(i, [fn, done, left, self](Worker& worker) {
      fn(worker);
      worker.post(self, [done, left](Worker& caller) {
        if (--*left == 0) done(caller);
      });
    });
  }
}

// ---- Raft groups

void Worker::send_raft(ShardId shard, const consensus::Message& message) {
  Shard& sender = executor().shards()[shard];
  outbox_.send_raft(sender.replica().node_of(message.to), shard, message);
}

// Replicas whose disks were lost are replaced by those who lead.
void Worker::mend_groups() {
  const auto has_host_name = [this](std::string_view node) {
    const std::optional<ClientAddress> address = client_address(*this, node, false);
    return address && !cluster::is_ip_address(address->host) && address->host != "localhost";
  };
  if (!executor().shards().mend_groups(has_host_name) || votes_) return;
  votes_ = true;
  post(0, [](Worker& first) { first.node().peers()->admitted(); });
}

Result<> Worker::transfer(ShardId shard, std::string_view to) {
  if (executor().shard(shard) == nullptr) return Error{ErrorCode::kNotFound, closed_shard_error(shard)};
  if (executor().shards().leads(shard)) return executor().shard(shard)->control().transfer_leadership(to, boot_ns());
  if (!outbox_.request_transfer(executor().shards().leader_of(shard), shard, to)) {
    return Error{ErrorCode::kNotFound, "CLUSTERDOWN no leader for shard " + std::to_string(shard)};
  }
  return {};
}

// Entries leave for the followers before this node's own disk has them; both then work at the same time.
void Worker::end_group_turns() {
  if (node_.peers() == nullptr) return;
  node_.peers()->note_iteration(*this);
  executor().shards().end_group_turns(boot_ns());
  flush_to_peers();
  // The groups have written this node's weak records, so the replies to those may leave as well.
  host_.mailbox().send(journal_->written(), false);
}

void Worker::groups_written() {
  executor().journal_advanced();
  host_.tracking().end_turn();
  if (const std::optional<cluster::TransferReport> report = executor().follow_transfer())
    post(0, [from = index(), made = *report](Worker& first) { first.node().layouts().set_report(from, made); });
  if (node_.peers() == nullptr) {
    if (index() == 0)
      more_to_do_ |= node_.layouts().tick() && (journal_->end() != journal_->written() || executor().can_go_on());
    return;
  }
  node_.peers()->follow_map(*this);
  const bool handed_over = retired_groups_ && executor().finish_handover();
  flush_to_peers();
  leader_watch_->poll();
  // What the groups gave the journal since is for the next turn, and so is whoever waited for them.
  more_to_do_ |= journal_->end() != journal_->written() || executor().can_go_on();
  if (handed_over) {
    Callback done = std::move(retired_groups_);
    retired_groups_ = nullptr;
    done(*this);
  }
}

void Worker::retire_groups(Callback done) {
  executor().shards().retire_groups();
  if (node_.peers() == nullptr) return done(*this);
  retired_groups_ = std::move(done);
}

void Worker::flush_to_peers() {
  if (index() == 0) publication_relay_->flush();
  node_.peers()->flush(*this);
}

// ---- node-wide states

void Worker::adopt_settings(SettingsSnapshot snapshot) {
  host_.adopt_settings(std::move(snapshot));
  if (index() == 0 && node_.peers() != nullptr) {
    node_.peers()->set_tls(settings().tls_contexts->peers);
    node_.peers()->gossip().refresh();
  }
  lifecycle_->adopt_settings();
}

void Worker::reset_statistics() {
  host_.hot_keys().clear();
  stats().reset();
  if (index() == 0) host_.shared().denials().reset_totals();
  if (index() == 0) host_.shared().mistakes().reset();
  host_.figures().reset();
  for (const auto& shard : executor().shards()) shard->reset_stats();
}

// What was taken has been finished as far as one turn goes; the journal gets everything before the process ends.
void Worker::finish() {
  finishing_ = true;
  more_to_do_ = true;
}

void Worker::close_shards() {
  const Result<lmdb_store::Position> written = journal_->write();
  if (!written) fail_stop(written.error());
  lifecycle_->close_all(node_.flush_at_end());
  const Result<> closed = journal_->close();
  if (journal_->failed()) fail_stop(journal_->failure());
  if (!closed) log_warning("cannot delete unused journal segments: " + closed.error().message);
}

}  // namespace capstan
