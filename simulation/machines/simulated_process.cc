#include "simulation/machines/simulated_process.h"

#include <sys/socket.h>

#include <algorithm>
#include <utility>

#include "server/client/client_set.h"
#include "server/execution/executor.h"

namespace capstan {

SimulatedProcess::SimulatedProcess(SimulatedDisk& disk, Settings settings, bool has_transactions, Hooks hooks)
    : disk_(disk),
      index_(settings.cluster ? simulated_index(settings.cluster->me) : 0),
      has_transactions_(has_transactions),
      hooks_(std::move(hooks)),
      random_(disk.random_word()),
      loops_(settings.io_threads) {
  Result<std::unique_ptr<Node>> opened = Node::open(std::make_shared<const Settings>(std::move(settings)), *this);
  CHECK(opened.ok(), opened.error().message);
  node_ = std::move(*opened);
  node_->set_observer(*this);
  for (unsigned i = 0; i < node_->workers(); ++i) {
    node_->worker(i).host().observer = this;
    executors_.push_back(&node_->worker(i).executor());
  }
}

SimulatedProcess::~SimulatedProcess() {
  disk_.fail_commits(random_.below(4), 1);  // a running flush has come that far
  flush_thread_->run_next();
  if (disk_.has_waiting_thread()) disk_.run_next_thread();  // the same for a rewrite
  // Nothing else reaches the disk, although the remaining jobs and the destructors run.
  disk_.fail_commits(0, UINT32_MAX);
  disk_.files().crash_at(disk_.files().operations());
  while (flush_thread_->run_next() || read_pool_->run_next()) {
  }
  for (unsigned i = 0; i < node_->workers(); ++i) node_->worker(i).host().observer = nullptr;
  for (Executor* const executor : executors_) executor->transactions().stop();
  node_.reset();
  disk_.fail_commits(0, 0);
  disk_.files().restart();
  SimulatedConnection::Callbacks callbacks;
  for (auto& [client, connection] : connections_) connection.lose(callbacks);
  for (const auto& callback : callbacks) callback();
}

// ---- the node's environment

std::unique_ptr<cluster::PeerLinks> SimulatedProcess::make_links(const cluster::Nodes& nodes, cluster::LinksOptions,
                                                                 cluster::PeerLinks::Callbacks callbacks,
                                                                 uint64_t seed) {
  auto made = std::make_unique<SimulatedLinks>(nodes, std::move(callbacks), seed, hooks_.send);
  links_ = made.get();
  return made;
}

std::unique_ptr<lmdb_store::ReadPool> SimulatedProcess::make_read_pool(lmdb_store::DiskPacer&, unsigned) {
  auto made = std::make_unique<lmdb_store::ReadPool>(lmdb_store::WithoutThreads{});
  read_pool_ = made.get();
  return made;
}

std::unique_ptr<lmdb_store::FlushThread> SimulatedProcess::make_flush_thread() {
  auto made = std::make_unique<lmdb_store::FlushThread>(lmdb_store::WithoutThreads{});
  flush_thread_ = made.get();
  return made;
}

// Half of the workers take their disk for slow, and never sync it themselves.
void SimulatedProcess::tune(lmdb_store::JournalOptions& options) {
  options = disk_.journals().options;
  options.on_event = [this, worker = journals_++] { wake(worker); };
  options.defer_sync = [this](std::function<void()> sync) {
    last_sync_request_ = boot_ns();
    if (syncs_.empty()) first_sync_request_ = last_sync_request_;
    syncs_.push_back(std::move(sync));
  };
  if (random_.chance(0.5) || !hooks_.may_sync_on_workers) options.quick_sync_ns = 0;
}

void SimulatedProcess::shard_opened(Shard& opened) {
  opened.add_observer(
      applied_hooks_.emplace_back([this, &opened](const Record& record) { hooks_.joined(opened, record); }));
}

// ---- looking inside

// Executor::shard() would wake the shard, which could hide a missing wake-up.
Shard* SimulatedProcess::find_shard(ShardId id) {
  for (const auto& open : node_->owner(id).executor().shards().observe()) {
    if (open->id() == id) return open.get();
  }
  return nullptr;
}

std::vector<Shard*> SimulatedProcess::shards() {
  std::vector<Shard*> all;
  for (const Executor* const executor : executors_) {
    for (const auto& open : executor->shards().observe()) all.push_back(open.get());
  }
  return all;
}

bool SimulatedProcess::has_waiting_tasks() const { return std::ranges::any_of(executors_, &Executor::waiting_tasks); }

void SimulatedProcess::for_each_attempt(absl::FunctionRef<void(const TransactionAttempt&)> visit) {
  for (Executor* const executor : executors_) executor->transactions().for_each_attempt(visit);
}

// ---- clients

void SimulatedProcess::submit(SimulatedRequest request, OnReply on_reply) {
  if (hooks_.mutation) hooks_.mutation(request, *node_);
  SimulatedConnection& connection = connection_for(request);
  connection.add(request, blank_reply(request), std::move(on_reply));
  wake(connection.worker());
}

SimulatedConnection& SimulatedProcess::connection_for(const SimulatedRequest& request) {
  if (const auto open = connections_.find(request.client); open != connections_.end()) return open->second;
  int ends[2];
  CHECK(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, ends) == 0);
  const auto worker = static_cast<unsigned>(random_.below(node_->workers()));
  node_->client_state().set_next_client_id(request.client);
  CHECK(node_->worker(worker).clients().add(ends[0], {request.port}) != nullptr);
  return connections_.try_emplace(request.client, ends[1], worker).first->second;
}

SimulatedReply SimulatedProcess::blank_reply(const SimulatedRequest& request) {
  SimulatedReply reply{.node = index_};
  const CommandSpec* const spec = find_command(request.commands[0][0]);
  if (has_transactions_ || request.commands.size() > 1 || spec->scope != Scope::kSplit) return reply;
  const std::vector<std::string_view> words(request.commands[0].begin(), request.commands[0].end());
  const Result<Router::Route> route = node_->worker(0).host().router().route(*spec, words, Router::Reach::kOneShard);
  for (size_t i = 0; route && i < route->parts.size(); ++i)
    reply.parts.push_back({.node = index_, .shard = route->parts[i].shard});
  return reply;
}

void SimulatedProcess::disconnect(uint64_t client) {
  const auto closed = connections_.extract(client);
  if (closed.empty()) return;
  wake(closed.mapped().worker());
  SimulatedConnection::Callbacks callbacks;
  closed.mapped().lose(callbacks);
  for (const auto& callback : callbacks) callback();
}

size_t SimulatedProcess::unanswered() const {
  size_t requests = 0;
  for (const auto& [client, connection] : connections_) requests += connection.unanswered();
  return requests;
}

SimulatedReply* SimulatedProcess::next_reply(uint64_t client) {
  const auto found = connections_.find(client);
  return found == connections_.end() ? nullptr : found->second.next_reply();
}

void SimulatedProcess::note_evaluator(ShardId id, uint64_t client, unsigned evaluator) {
  SimulatedReply* const reply = next_reply(client);
  if (reply == nullptr) return;
  const auto part = std::ranges::find(reply->parts, id, &SimulatedReply::shard);
  (part == reply->parts.end() ? reply->node : part->node) = evaluator;
}

void SimulatedProcess::evaluated(ShardId id, uint64_t client, std::string_view reply) {
  note_evaluator(id, client, index_);
  hooks_.evaluated(shard(id), client & UINT32_MAX, reply);
}

void SimulatedProcess::forwarded(ShardId id, uint64_t client, unsigned to) {
  note_evaluator(id, client, simulated_index(node_->peer_states().names()[to]));
}

void SimulatedProcess::delivered(const ReplyAddress& to, std::string_view reply) {
  if (reply.starts_with('-')) hooks_.failed(to.client);
  SimulatedReply* const whole = next_reply(to.client);
  if (whole != nullptr && to.part < whole->parts.size()) whole->parts[to.part].bytes = reply;
}

// ---- scheduling

void SimulatedProcess::wake_all() {
  for (unsigned i = 0; i < node_->workers(); ++i) {
    wake(i);
    executors_[i]->shards().wake_all();
  }
}

void SimulatedProcess::run_background_jobs(bool slow_disk, consensus::Time sync_time, double flush_chance) {
  const bool is_due = boot_ns() >= std::min(last_sync_request_, first_sync_request_ + sync_time) + sync_time;
  std::erase_if(syncs_, [&](const auto& sync) {
    if (!is_due || (slow_disk && random_.chance(0.3))) return false;
    sync();
    return true;
  });
  bool finished = random_.chance(flush_chance) && flush_thread_->run_next();
  if (disk_.has_waiting_thread() && random_.chance(flush_chance / 4)) {
    disk_.run_next_thread();
    wake_all();
  }
  while (random_.chance(0.7) && read_pool_->run_next()) finished = true;
  for (unsigned i = 0; finished && i < node_->workers(); ++i) {
    if (node_->worker(i).completions().outstanding() > 0) wake(i);
  }
}

bool SimulatedProcess::begin_turn(unsigned index) {
  Worker& worker = node_->worker(index);
  Loop& loop = loops_[index];
  const bool has_mail = !worker.host().mailbox().begin_sleep();
  worker.host().mailbox().end_sleep();
  const consensus::Time now = boot_ns();
  if (!has_mail && now < std::min(loop.wake_at, loop.next_tick)) return false;
  loop.wake_at = INT64_MAX;
  last_worker_ = index;
  worker.host().turn().end();  // a call between iterations may have cached the time
  for (auto& [client, connection] : connections_) {
    if (connection.worker() != index || !connection.has_unsent()) continue;
    connection.send(random_);
    if (connection.has_unsent()) wake(index);
  }
  loop.has_ticked = now >= loop.next_tick;
  if (loop.has_ticked) {
    loop.next_tick = now + Worker::kTickMs * consensus::kMillisecond;
    worker.tick();
  }
  worker.begin_turn(false);
  return true;
}

// A socket that the server has closed without a word is noticed at the next tick.
void SimulatedProcess::end_turn(unsigned index) {
  Worker& worker = node_->worker(index);
  Loop& loop = loops_[index];
  const consensus::Time deadline = worker.end_turn();
  loop.wake_at = std::min(loop.wake_at, deadline);
  const uint64_t output_bytes = worker.host().figures()["total_net_output_bytes"];
  if (std::exchange(loop.output_bytes, output_bytes) == output_bytes && !loop.has_ticked) return;
  SimulatedConnection::Callbacks callbacks;
  for (auto& [client, connection] : connections_) {
    if (connection.worker() == index) connection.receive(callbacks);
  }
  if (std::erase_if(connections_, [](const auto& each) { return each.second.has_ended(); }) > 0) wake(index);
  for (const auto& callback : callbacks) callback();
}

}  // namespace capstan
