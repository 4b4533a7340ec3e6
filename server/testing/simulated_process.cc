#include "server/testing/simulated_process.h"

#include <algorithm>
#include <utility>

#include "resp/parser.h"
#include "server/replication/words.h"

namespace capstan {
namespace {

Task::Payload payload_of(const SimulatedRequest& request) {
  const auto own = [](const CommandWords& words) {
    return OwnedArguments(std::vector<std::string_view>(words.begin(), words.end()));
  };
  if (request.commands.size() == 1) return own(request.commands[0]);
  Transaction transaction{.watched = request.watched};
  for (const CommandWords& words : request.commands)
    transaction.commands.push_back({find_command(words[0]), 0, own(words)});
  return transaction;
}

}  // namespace

bool SimulatedReply::refused() const {
  const auto errors = {"-CLUSTERDOWN", "-TRYAGAIN", "-STALE", "-OVERLOADED", "-MISCONF"};
  return std::any_of(errors.begin(), errors.end(), [this](const char* error) { return bytes.starts_with(error); });
}

std::vector<std::string> array_elements(std::string_view reply) {
  if (reply == "*0\r\n") return {};
  const resp::Limits limits;
  resp::Parser parser(limits);
  resp::Arguments elements;
  CHECK(reply.starts_with('*') && parser.next(reply, elements).outcome == resp::Outcome::kCommand, reply);
  return {elements.begin(), elements.end()};
}

SimulatedProcess::SimulatedProcess(SimulatedDisk& disk, Settings settings, const Shard::Options& options, Hooks hooks)
    : disk_(disk),
      settings_(std::move(settings)),
      hooks_(std::move(hooks)),
      random_(disk.random_word()),
      executor_(host_, random_.next()),
      rules_(turn_, executor_.shards()) {
  turn_.set_settings(settings_);
  connected_.resize(host_.nodes().all.size());
  outboxes_.resize(connected_.size());
  answering_node_ = static_cast<unsigned>(&host_.nodes().self() - host_.nodes().all.data());
  const auto send_raft = [this](const consensus::Message& message) {
    if (const auto node = host_.find_node(shard().member()->node_of(message.to))) hooks_.send_raft(*node, message);
  };
  const auto to_node = [this](std::string_view name) { return executor_.shards().to_node(name); };
  const auto joined = [this](const Record& record) {
    executor_.note_joined(record);
    record.dot.log.agreed() ? hooks_.raft_advanced(shard()) : hooks_.joined(shard(), record);
  };
  const Shard::Services services{read_pool_, flush_thread_, completions_, send_raft, to_node, joined, disk};
  executor_.add_shard(std::move(Shard::open(0, "data/shard", services, options).value()));
  shard().set_protocol_version(kNewestProtocol);
  CHECK(disk.journals().start().ok());
  for (const lmdb_store::TestEntry& entry : disk.journals().recovered) {
    const Result<> replayed = shard().replay(entry.type, entry.position, entry.payload);
    CHECK(replayed.ok(), replayed.error().message);
  }
  const Result<> started = shard().start(disk.journals().journal(), disk.journals().recovery.cut);
  CHECK(started.ok(), started.error().message);
}

SimulatedProcess::~SimulatedProcess() {
  disk_.fail_commits(random_.below(4), 1);  // a running flush has come that far
  flush_thread_.run_next();
  disk_.fail_commits(0, 0);
  while (read_pool_.run_next()) {
  }
  completions_.discard();
  executor_.clear();
  disk_.journals().stop();
  for (const auto& [place, on_reply] : requests_) on_reply({"-UNCERTAIN the connection was lost\r\n"});
}

void SimulatedProcess::start_map_agent(consensus::PeerId disk, std::function<bool(const cluster::MapSnapshot&)> adopt) {
  const auto send = [this](const std::string& node, std::string_view messages) {
    to_peer(host_.find_node(node).value()).append(messages);
  };
  map_agent_.emplace(executor_.shards(), host_.nodes().me, disk, MapAgent::Host{send, std::move(adopt)},
                     random_.next());
}

void SimulatedProcess::follow_map() {
  if (!map_agent_ || boot_ns() < next_map_tick_) return;
  next_map_tick_ = boot_ns() + 5 * consensus::kMillisecond;
  hooks_.raft_advanced(shard());
  if (std::optional<cluster::NodeProgress> progress = executor_.follow_map())
    map_agent_->set_own_progress(std::move(*progress));
  map_agent_->tick();
}

// ---- clients

void SimulatedProcess::submit(SimulatedRequest request, OnReply on_reply) {
  wake();
  requests_.emplace(++last_place_, std::move(on_reply));
  const bool transaction = request.commands.size() > 1;
  const std::string name = transaction ? "exec" : request.commands[0][0];
  const CommandSpec& spec = name.find('|') != std::string::npos ? command_by_full_name(name) : *find_command(name);
  const RequestOrigin origin{{.client = request.client, .place = last_place_}};
  std::unique_ptr<Task> task = make_task(origin, 0, request.consistency, spec, payload_of(request));
  rules_.complete(task->consistency, task->flags());
  if (transaction) task->on_done = [](auto&&...) {};
  if (transaction || (spec.flags & kBlocking) != 0 || !task->consistency.is_basic())
    return executor_.submit(std::move(task));
  executor_.run_forwarded({origin, &spec, 0, 0, task->consistency}, task->words());
}

void SimulatedProcess::deliver(const ReplyAddress& to, std::string_view reply, uint64_t) {
  replies_.emplace_back(to.place, SimulatedReply{std::string(reply), answering_node_});
}

void SimulatedProcess::finish_task(std::unique_ptr<Task> task, std::string_view reply) {
  const Transaction& transaction = *task->as<Transaction>();
  if (transaction.aborted) reply = "*-1\r\n";
  if (!transaction.instead.empty()) reply = transaction.instead;
  deliver(task->reply_to, reply, 0);
}

// The high bits of a forwarded command's client name its node.
void SimulatedProcess::note_evaluated(ShardId id, uint64_t client, std::string_view reply) {
  hooks_.evaluated(executor_.shards()[id], client & UINT32_MAX, reply);
}

// ---- other nodes

void SimulatedProcess::receive_raft(unsigned node, const consensus::Message& message) {
  wake();
  executor_.shards().receive_raft(node, 0, message);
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
  } else if (words[0] == kUnblockMessage) {
    const UnblockRequest request = decode_unblock(words).value();
    executor_.unblock_call(node, request.id, request.how);
  } else if (words[0] == kMapMessage) {
    CHECK(map_agent().receive(host_.nodes().all[node].name, words).ok());
  } else if (words[0] == kLeadsMessage) {
    executor_.on_leads(node, 0, WordReader(words.subspan(3)).number<consensus::Term>());
  } else {
    const Result<> taken = executor_.on_replica_message(node, 0, words);
    CHECK(taken.ok(), taken.error().message);
    hooks_.raft_advanced(shard());
  }
}

void SimulatedProcess::set_link(unsigned node, consensus::PeerId peer) {
  wake();
  connected_[node] = peer != consensus::kNoPeer;
  outboxes_[node].clear();
  const std::string& name = host_.nodes().all[node].name;
  if (map_agent_) connected_[node] ? map_agent_->peer_connected(name) : map_agent_->peer_lost(name);
  executor_.shards().set_incarnation(node, peer);
  connected_[node] ? executor_.on_peer_connected(node) : executor_.on_peer_lost(node);
}

void SimulatedProcess::flush_outboxes() {
  for (unsigned node = 0; node < outboxes_.size(); ++node) {
    if (outboxes_[node].empty()) continue;
    if (connected_[node]) hooks_.send(node, outboxes_[node].view());
    outboxes_[node].clear();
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
  if (boot_ns() >= next_tick_) tick();
  completions_.drain();
  executor_.run_ready();
  hooks_.raft_advanced(shard());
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
  if (GroupMember* const member = shard().member()) member->journal_advanced(boot_ns());
  hooks_.raft_advanced(shard());
  executor_.journal_advanced();
  follow_map();
  flush_outboxes();
  const bool more = executor_.turn(turn_.now_ms()) || executor_.can_go_on() || awaits_sync() ||
                    journal.end() != journal.written() || journal.synced() != synced;
  const int64_t sleep_ms = std::clamp<int64_t>(executor_.next_timeout_ms() - monotonic_ms(), 0, settings_.heartbeat_ms);
  wake_at_ =
      more ? 0
           : std::min({boot_ns() + sleep_ms * consensus::kMillisecond, next_tick_, executor_.shards().next_deadline()});
  turn_.end();
  for (const auto& [place, reply] : std::exchange(replies_, {})) {
    const auto request = requests_.extract(place);
    CHECK(!request.empty(), "a request is answered once");
    request.mapped()(reply);
  }
}

}  // namespace capstan
