#include "server/testing/simulated_process.h"

#include <algorithm>
#include <utility>

#include "cluster/net/words.h"
#include "resp/parser.h"
#include "server/execution/call_batches.h"
#include "server/execution/transactions/transaction_manager.h"

namespace capstan {
namespace {

std::vector<std::string_view> views_of(const CommandWords& words) { return {words.begin(), words.end()}; }

const CommandSpec& spec_of(const SimulatedRequest& request) {
  const std::string name = request.commands.size() > 1 ? "exec" : request.commands[0][0];
  return name.find('|') != std::string::npos ? command_by_full_name(name) : *find_command(name);
}

Task::Payload payload_of(const SimulatedRequest& request) {
  const auto own = [](const CommandWords& words) { return OwnedArguments(views_of(words)); };
  if (request.commands[0][0] == "watch") return DigestRequest{{WatchedKey{0, request.commands[0][1]}}};
  if (request.commands.size() == 1) return own(request.commands[0]);
  Transaction transaction{.watched = request.watched};
  for (const CommandWords& words : request.commands)
    transaction.commands.push_back({find_command(words[0]), 0, own(words)});
  return transaction;
}

}  // namespace

std::vector<std::string> array_elements(std::string_view reply) {
  if (reply == "*0\r\n") return {};
  const resp::Limits limits;
  resp::Parser parser(limits);
  resp::Arguments elements;
  CHECK(reply.starts_with('*') && parser.next(reply, elements).outcome == resp::Outcome::kCommand, reply);
  return {elements.begin(), elements.end()};
}

SimulatedProcess::SimulatedProcess(SimulatedDisk& disk, Settings settings, const cluster::LayoutSnapshot& layout,
                                   Shard::Options options, Hooks hooks)
    : disk_(disk),
      settings_(std::move(settings)),
      shard_options_(std::move(options)),
      hooks_(std::move(hooks)),
      random_(disk.random_word()),
      executor_(host_, random_.next()),
      rules_(turn_, executor_.shards()) {
  turn_.set_settings(settings_);
  executor_.adopt_layout(layout);
  executor_.worker_adopted(layout->revision, 1);
  connected_.resize(host_.nodes().all.size());
  outboxes_.resize(connected_.size());
  answering_node_ = static_cast<unsigned>(&host_.nodes().self() - host_.nodes().all.data());
  for (auto each = layout->shards.rbegin(); each != layout->shards.rend(); ++each)
    executor_.add_shard(open_shard(each->first));
  CHECK(disk.journals().start().ok());
  for (const lmdb_store::TestEntry& entry : disk.journals().recovered) {
    if (layout->was_deleted(entry.shard)) continue;
    const Result<> replayed = shard(entry.shard).replay(entry.type, entry.position, entry.payload);
    CHECK(replayed.ok(), replayed.error().message);
  }
  for (const auto& each : executor_.shards()) {
    const Result<> started = each->start(disk.journals().journal(), disk.journals().recovery.cut);
    CHECK(started.ok(), started.error().message);
  }
  for (ShardId id = 0; id < layout->next_id; ++id) {
    if (layout->was_deleted(id)) disk.journals().journal().release(id, UINT64_MAX);
  }
}

std::unique_ptr<Shard> SimulatedProcess::open_shard(ShardId id) {
  const auto send_raft = [this, id](const consensus::Message& message) {
    if (const auto node = host_.find_node(shard(id).replica().node_of(message.to)))
      hooks_.send_raft(*node, id, message);
  };
  const auto to_node = [this](std::string_view name) { return executor_.shards().to_node(name); };
  const Shard::Services services{read_pool_, flush_thread_, completions_, send_raft, to_node, disk_};
  std::unique_ptr<Shard> opened =
      std::move(Shard::open(id, "data/shard" + std::to_string(id), services, shard_options_).value());
  opened->add_observer(
      applied_hooks_.emplace_back([this, id](const Record& record) { hooks_.joined(shard(id), record); }));
  opened->set_protocol_version(kNewestProtocol);
  return opened;
}

SimulatedProcess::~SimulatedProcess() {
  disk_.fail_commits(random_.below(4), 1);  // a running flush has come that far
  flush_thread_.run_next();
  disk_.fail_commits(0, UINT32_MAX);  // those of other shards have not begun
  while (flush_thread_.run_next()) {
  }
  disk_.fail_commits(0, 0);
  while (read_pool_.run_next()) {
  }
  completions_.discard();
  executor_.clear();
  disk_.journals().stop();
  requests_.disconnect();
}

void SimulatedProcess::report_raft_logs() {
  for (const auto& each : executor_.shards().observe()) hooks_.raft_advanced(*each);
}

// ---- the map

void SimulatedProcess::start_map_agent(consensus::PeerId disk, std::function<bool(const cluster::MapSnapshot&)> adopt) {
  const auto send = [this](const std::string& node, std::string_view messages) {
    to_peer(host_.find_node(node).value()).append(messages);
  };
  map_agent_.emplace(executor_, host_.nodes().me, disk, MapAgent::Host{send, std::move(adopt)}, random_.next());
}

void SimulatedProcess::adopt_map(const cluster::MapSnapshot& map, consensus::PeerId disk) {
  const Result<> placed = executor_.adopt_map(map, disk);
  CHECK(placed.ok(), placed.error().message);
  if (map->layout != executor_.gate().layout()) adopt_layout({map, &map->layout});
}

void SimulatedProcess::adopt_layout(const cluster::LayoutSnapshot& layout) {
  executor_.adopt_layout(layout);
  executor_.worker_adopted(layout->revision, 1);
  for (const auto& each : executor_.shards()) {
    if (layout->shards.contains(each->id()) || !executor_.shards().accepts(each->id())) continue;
    executor_.shards().stop_accepting(each->id());
    dropped_.push_back(each->id());
  }
  for (const auto& [id, entry] : layout->shards) {
    if (executor_.shard(id) != nullptr) continue;
    std::unique_ptr<Shard> added = open_shard(id);
    CHECK(!added->founded_as() && added->start(disk_.journals().journal()).ok());
    executor_.add_shard(std::move(added));
    const Result<> placed = executor_.shards().place_added(shard(id));
    CHECK(placed.ok(), placed.error().message);
  }
}

void SimulatedProcess::delete_dropped_shards() {
  std::erase_if(dropped_, [this](ShardId id) {
    if (!executor_.drain(id) || completions_.outstanding() != 0) return false;
    CHECK(shard(id).close(false).ok());
    Shard::destroy(executor_.remove_shard(id), [] {});
    disk_.journals().journal().release(id, UINT64_MAX);
    return true;
  });
}

void SimulatedProcess::follow_map() {
  if (!map_agent_) return;
  if (const std::optional<cluster::TransferReport> report = executor_.follow_transfer())
    map_agent_->set_own_report(*report);
  if (boot_ns() < next_map_tick_) return;
  next_map_tick_ = boot_ns() + (executor_.gate().is_closed() ? 0 : 5 * consensus::kMillisecond);
  report_raft_logs();
  if (std::optional<cluster::NodeProgress> progress = executor_.follow_map())
    map_agent_->set_own_progress(std::move(*progress));
  map_agent_->tick();
}

// ---- clients

void SimulatedProcess::submit(SimulatedRequest request, OnReply on_reply) {
  wake();
  const RequestOrigin origin{.reply_to = {.client = request.client, .place = requests_.open(std::move(on_reply))},
                             .database = request.database,
                             .confined = request.confined,
                             .wrote_weakly = request.wrote_weakly};
  admit(origin, std::move(request));
}

void SimulatedProcess::admit(const RequestOrigin& origin, SimulatedRequest request) {
  Result<Router::Route> found = route(request);
  if (const SlotGate& gate = executor_.gate(); found && gate.is_closed()) {
    const std::unique_ptr<Task> task = task_for(origin, *found, request);
    if (gate.holds(SlotUse::of(*task, gate.layout().transfer->slots), found->shard, task->consistency)) {
      if (turn_.monotonic_now_ms() - gate.closed_since_ms() <= task->consistency.timeout_ms)
        return postponed_.push_back({origin, std::move(request)});
      found = Error{ErrorCode::kInvalid, std::string(kSlotsMovingError)};
    }
  }
  if (hooks_.mutation) hooks_.mutation(request, found);
  if (!found) return deliver(origin.reply_to, '-' + found.error().message + "\r\n", 0);
  found->parts.empty() ? run_on_shard(origin, *found, request) : scatter(origin, found->parts, request);
}

Result<Router::Route> SimulatedProcess::route(const SimulatedRequest& request) const {
  const Router::Reach reach = turn_.reach(request.consistency.level, request.confined);
  if (request.commands.size() == 1) return turn_.router().route(spec_of(request), views_of(request.commands[0]), reach);
  Router::TransactionRoute transaction(turn_.router());
  for (const CommandWords& words : request.commands) transaction.add(*find_command(words[0]), views_of(words));
  for (const WatchedKey& key : request.watched) transaction.add_key(key.name);
  return transaction.route(reach);
}

std::unique_ptr<Task> SimulatedProcess::task_for(const RequestOrigin& origin, const Router::Route& route,
                                                 const SimulatedRequest& request) {
  std::unique_ptr<Task> task =
      make_task(origin, route.shard, request.consistency, spec_of(request), payload_of(request));
  rules_.complete(task->consistency, task->flags());
  if (route.spans) make_spanning(*task, *this);
  return task;
}

void SimulatedProcess::run_on_shard(const RequestOrigin& origin, const Router::Route& route,
                                    const SimulatedRequest& request) {
  const CommandSpec& spec = spec_of(request);
  std::unique_ptr<Task> task = task_for(origin, route, request);
  if (task->as<OwnedArguments>() == nullptr) task->on_done = [](auto&&...) {};
  if (task->on_done || task->spans || (spec.flags & kBlocking) != 0 || !task->consistency.is_basic())
    return executor_.submit(std::move(task));
  executor_.run_forwarded({origin, &spec, route.shard, 0, task->consistency}, task->words());
}

void SimulatedProcess::scatter(RequestOrigin origin, const std::vector<Part>& parts, const SimulatedRequest& request) {
  requests_.expect_parts(origin.reply_to.place, parts,
                         turn_.router().gather_for(spec_of(request), parts, random_.next()));
  for (const Part& part : parts) {
    const CommandWords words(part.arguments.begin(), part.arguments.end());
    run_on_shard(origin, {part.shard}, {request.client, request.consistency, {words}});
    ++origin.reply_to.part;
  }
}

void SimulatedProcess::deliver(const ReplyAddress& to, std::string_view reply, uint64_t weight) {
  requests_.deliver(to, {std::string(reply), answering_node_}, weight);
}

void SimulatedProcess::finish_task(std::unique_ptr<Task> task, std::string_view reply) {
  for (const auto& [id, position] : task->spanning->positions)
    executor_.sessions().transaction_ended({task->reply_to.client, id}, position);
  if (const DigestRequest* const digests = task->as<DigestRequest>(); digests != nullptr && reply.empty())
    return deliver(task->reply_to, '+' + std::to_string(digests->keys[0].digest) + "\r\n", 0);
  if (const Transaction* const transaction = task->as<Transaction>()) {
    if (transaction->aborted) reply = "*-1\r\n";
    if (!transaction->instead.empty()) reply = transaction->instead;
  }
  deliver(task->reply_to, reply, 0);
}

void SimulatedProcess::reroute(std::unique_ptr<Task> task) {
  const Router::Route route = route_of(*task, turn_.router()).value();
  task->shard = route.shard;
  if (route.spans) make_spanning(*task, *this);
  executor_.submit(std::move(task));
}

void SimulatedProcess::finish_branch_request(std::unique_ptr<Task> task, std::string_view reply) {
  executor_.transactions().client().receive(task->reply_to.place, reply);
}

// The high bits of a forwarded command's client name its node.
void SimulatedProcess::note_evaluated(ShardId id, uint64_t client, std::string_view reply) {
  hooks_.evaluated(shard(id), client & UINT32_MAX, reply);
}

// ---- other nodes

void SimulatedProcess::receive_raft(unsigned node, ShardId id, const consensus::Message& message) {
  wake();
  executor_.shards().receive_raft(node, id, message);
}

void SimulatedProcess::receive(unsigned node, std::string_view messages) {
  wake();
  resp::Limits limits;
  limits.max_bulk_bytes = uint64_t{1} << 30;
  resp::Parser parser(limits);
  resp::Arguments words;
  while (!messages.empty()) {
    const resp::Parsed parsed = parser.next(messages, words);
    CHECK(parsed.outcome == resp::Outcome::kCommand);
    dispatch(node, words);
    if (words[0] == kWritersMessage) largest_message_ = std::max(largest_message_, parsed.consumed);
    messages.remove_prefix(parsed.consumed);
  }
}

void SimulatedProcess::dispatch(unsigned node, std::span<const std::string_view> words) {
  if (words[0] == kCallMessage) {
    executor_.on_call(node, std::move(decode_call(words, turn_.monotonic_now_ms()).value()));
  } else if (words[0] == kAnswerMessage) {
    const unsigned self = std::exchange(answering_node_, node);
    executor_.on_answer(node, decode_answer(words).value());
    answering_node_ = self;
  } else if (words[0] == kCallsMessage) {
    CHECK(executor_.on_calls(node, words).ok());
  } else if (words[0] == kAnswersMessage) {
    const unsigned self = std::exchange(answering_node_, node);
    CHECK(executor_.on_answers(node, words).ok());
    answering_node_ = self;
  } else if (words[0] == kUnblockMessage) {
    const UnblockRequest request = decode_unblock(words).value();
    executor_.unblock_call(node, request.id, request.how);
  } else if (words[0] == kMapMessage) {
    CHECK(map_agent().receive(host_.nodes().all[node].name, words).ok());
  } else if (words[0] == kLeadsMessage) {
    WordReader in(words.subspan(2));
    const auto id = in.number<ShardId>();
    executor_.on_leads(node, id, in.number<consensus::Term>());
  } else {
    const auto id = WordReader(words.subspan(2)).number<ShardId>();
    if (executor_.shard(id) == nullptr) return;
    const Result<> taken = executor_.on_replica_message(node, id, words);
    CHECK(taken.ok(), taken.error().message);
    hooks_.raft_advanced(shard(id));
  }
}

void SimulatedProcess::set_link(unsigned node, consensus::PeerId peer) {
  wake();
  connected_[node] = peer != consensus::kNoPeer;
  to_peer(node).clear();
  const std::string& name = host_.nodes().all[node].name;
  if (map_agent_) connected_[node] ? map_agent_->peer_connected(name) : map_agent_->peer_lost(name);
  executor_.shards().set_incarnation(node, peer);
  connected_[node] ? executor_.on_peer_connected(node) : executor_.on_peer_lost(node);
}

void SimulatedProcess::flush_outboxes() {
  for (unsigned node = 0; node < outboxes_.size(); ++node) {
    if (to_peer(node).empty()) continue;
    if (connected_[node]) hooks_.send(node, to_peer(node).view());
    to_peer(node).clear();
  }
}

// ---- the loop

void SimulatedProcess::run_background_jobs() {
  if (completions_.outstanding() == 0) return;
  if (random_.chance(0.1)) flush_thread_.run_next();
  while (random_.chance(0.7) && read_pool_.run_next()) {
  }
}

void SimulatedProcess::tick() {
  constexpr int64_t kTicksPerSecond = 10;
  next_tick_ = boot_ns() + 1000 / kTicksPerSecond * consensus::kMillisecond;
  if (++ticks_ % kTicksPerSecond == 0 && settings_.append_fsync == Fsync::kEverySecond)
    disk_.journals().journal().request_sync();
  executor_.check_deadlines(turn_.monotonic_now_ms());
  executor_.shards().mend_groups();
}

void SimulatedProcess::begin_turn() {
  const bool ticks = boot_ns() >= next_tick_;
  if (ticks) tick();
  if (ticks || !executor_.gate().is_closed()) {
    for (auto& [origin, request] : std::exchange(postponed_, {})) admit(origin, std::move(request));
  }
  if (completions_.drain() > 0) executor_.shards().wake_all();
  executor_.run_ready();
  report_raft_logs();
  executor_.shards().end_group_turns(boot_ns());
  flush_outboxes();
}

void SimulatedProcess::end_turn(bool syncs) {
  lmdb_store::Journal& journal = disk_.journals().journal();
  const auto awaits_sync = [this] {
    return executor_.sync_is_urgent() || executor_.shards().awaits_sync(ShardSet::Role::kAny);
  };
  CHECK(journal.write().ok());
  if (syncs && awaits_sync()) CHECK(journal.sync().ok());
  const lmdb_store::Position synced = journal.synced();
  // Entries can commit and be compacted within Executor::journal_advanced(), so the hook must see them first.
  for (const auto& each : executor_.shards().observe()) {
    if (GroupMember* const member = ShardProbe::member(*each)) member->journal_advanced(boot_ns());
  }
  report_raft_logs();
  executor_.journal_advanced();
  follow_map();
  flush_outboxes();
  delete_dropped_shards();
  const bool may_resume = !postponed_.empty() && !executor_.gate().is_closed();
  const bool more = executor_.turn(turn_.now_ms()) || executor_.can_go_on() || awaits_sync() || may_resume ||
                    journal.end() != journal.written() || journal.synced() != synced;
  const int64_t sleep_ms = std::clamp<int64_t>(executor_.next_timeout_ms() - monotonic_ms(), 0, settings_.heartbeat_ms);
  wake_at_ =
      more ? 0
           : std::min({boot_ns() + sleep_ms * consensus::kMillisecond, next_tick_, executor_.shards().next_deadline()});
  turn_.end();
  requests_.send();
}

}  // namespace capstan
