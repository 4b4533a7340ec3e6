#include "server/group_simulator.h"

#include <algorithm>
#include <array>
#include <utility>

#include "base/check.h"
#include "resp/parser.h"
#include "server/command.h"

namespace capstan {

using consensus::Configuration;
using consensus::Index;
using consensus::kMillisecond;
using consensus::Member;
using consensus::PeerId;
using lmdb_store::Keyspace;

namespace {

constexpr ShardId kShard = 0;
constexpr size_t kClients = 6;
constexpr uint64_t kSmallCache = 8192;  // bytes; rows and pages come and go
constexpr uint64_t kRecoveryWindow = 2048;
constexpr uint64_t kFlushBytes = 4096;                      // of a job, so that a round has several
constexpr consensus::Time kPatience = 2000 * kMillisecond;  // of clients, once a leader is lost

}  // namespace

void GroupSimulator::Statistics::add(const Statistics& other) {
  for (uint64_t Statistics::*const field :
       {&Statistics::turns, &Statistics::applied, &Statistics::late, &Statistics::unknown, &Statistics::refused,
        &Statistics::crashes, &Statistics::power_losses, &Statistics::lost_disks, &Statistics::rebuilds,
        &Statistics::leaders, &Statistics::records, &Statistics::blocked, &Statistics::served, &Statistics::written,
        &Statistics::retired, &Statistics::orphans}) {
    this->*field += other.*field;
  }
}

GroupSimulator::GroupSimulator(uint64_t seed, size_t nodes, bool writers)
    : random_(seed), log_{LogId::kAgreedBit | 7}, writers_(writers), busy_(kClients), source_(random_, seed % 2 == 0) {
  std::vector<Member> voters;
  for (size_t i = 0; i < nodes; ++i) {
    Node& node = *nodes_.emplace_back(std::make_unique<Node>(random_.next()));
    node.name = "n" + std::to_string(i + 1);
    node.life = ++lives_;
    node.served.emplace();
    node.rate = 1 + (random_.unit() - 0.5) * 0.04;
    node.offset = random_.between(0, 1'000'000) * kMillisecond;
    voters.push_back({node.life, node.name});
  }
  founders_ = Configuration(voters);
  for (size_t i = 0; i < nodes; ++i) start(i);
}

// A keyspace outlives its flushes.
GroupSimulator::~GroupSimulator() {
  for (const auto& node : nodes_) {
    if (node->flush && !node->flush->done()) static_cast<void>(node->flush->run());
  }
}

size_t GroupSimulator::index_of(std::string_view name) const {
  for (size_t i = 0; i < nodes_.size(); ++i) {
    if (nodes_[i]->name == name) return i;
  }
  CHECK(false);
}

// ---- a node's life

// As Shard::open, replay and start do, and Shard::found where nothing is on disk.
void GroupSimulator::start(size_t index) {
  Node& node = *nodes_[index];
  node.disk->options.segment_bytes = 256 * 1024;
  CHECK(node.disk->start().ok());
  const uint64_t cache_bytes = random_.chance(0.5) ? kSmallCache : Keyspace::Options().cache_bytes;
  node.keyspace = std::move(Keyspace::open(*node.store, {.cache_bytes = cache_bytes, .batch_pages = 1}).value());
  node.clock = HybridClock();
  const bool new_disk = node.keyspace->group_state().empty();
  if (new_disk) CHECK(store(node, {node.life, log_, {0, 0, founders_}, {}}));
  const StoredGroup stored = std::move(StoredGroup::decode(node.keyspace->group_state()).value());
  RaftRecovery recovery(stored.base, stored.hard_state);
  WriterRecovery of_writers(stored.writer, node.keyspace->applied(), kRecoveryWindow);
  const lmdb_store::Position log_position = std::max(stored.log_position, node.keyspace->flushed_position());
  for (const lmdb_store::TestEntry& entry : node.disk->recovered) {
    if (entry.position < node.keyspace->flushed_position()) continue;
    if (is_writers_entry(entry.type)) {
      CHECK(of_writers.replay(entry.type, entry.position, entry.payload).ok());
    } else if (entry.position >= log_position) {
      CHECK(recovery.replay(entry.type, entry.position, entry.payload).ok());
    }
  }
  CHECK(of_writers.end().ok());
  consensus::Recovered recovered = recovery.take();
  recovered.rebuilding = node.keyspace->rebuilding();
  recovered.committed = stored.committed(*node.keyspace, of_writers, recovered.committed);
  GroupMember::Options options;
  options.group.self = stored.self;
  options.group.batch_delay = random_.chance(0.5) ? kMillisecond : 0;
  options.log_bytes = log_bytes_ != 0 ? log_bytes_ : random_.chance(0.5) ? 4096 : 1 << 20;
  options.pinned_bytes = random_.chance(0.5) ? 16384 : UINT64_MAX;
  GroupMember::Services services{
      node.disk->journal(),
      *node.keyspace,
      node.clock,
      [this, index](const consensus::Message& message) {
        const std::string_view name = nodes_[index]->member->node_of(message.to);
        if (name.empty()) return;
        const Time at = now_ + (random_.chance(0.1) ? random_.between(1, 60) : 1) * kMillisecond / 2;
        wire_.push_back({at, index, index_of(name), message.to, consensus::Parcel(message), {}});
      },
      [this, index](std::string_view name) { return connection(index, index_of(name)); },
      [this, index](const StoredGroup& next) { return store(*nodes_[index], next); },
      [this, &node] { return wall_ms(node); },
      [this, &node](const Record& record) {
        if (!node.keyspace->applied().covers(record.context)) ++statistics_.orphans;
        node.blocked.note(record);
      }};
  node.member = std::make_unique<GroupMember>(kShard, stored, options, std::move(services), std::move(recovered),
                                              std::move(of_writers), log_position, random_.next(), local(node));
  node.member->set_protocol_version(kNewestProtocol);
  node.evaluation = std::make_unique<Evaluation>(*node.keyspace);
  node.evaluation->set_pending(&node.member->pending(), &node.member->unsettled());
  node.disk->journal().release(kShard, node.keyspace->flushed_position());
  node.led = 0;
  node.seen = node.keyspace->applied()[log_];
}

// For messages that none is lost of while there is one. nullptr: there is none.
resp::OutputBuffer* GroupSimulator::connection(size_t from, size_t to) {
  if (writers_ && !connected_[std::minmax(from, to)]) return nullptr;
  if (!nodes_[to]->member || !reaches(from, to) || !reaches(to, from)) return nullptr;
  return &nodes_[from]->to_nodes[nodes_[to]->name];
}

void GroupSimulator::mend_connections() {
  for (size_t a = 0; a < nodes_.size(); ++a) {
    for (size_t b = a + 1; b < nodes_.size(); ++b) mend_connection(a, b);
  }
}

// What was on its way is lost with a connection, and both ends hear of it, and of the next one.
void GroupSimulator::mend_connection(size_t a, size_t b) {
  const bool possible = nodes_[a]->member && nodes_[b]->member && reaches(a, b) && reaches(b, a);
  bool& connected = connected_[{a, b}];
  if (connected == possible) return;
  connected = possible;
  std::erase_if(wire_, [a, b](const Flight& flight) {
    return !flight.message && std::minmax(flight.from, flight.to) == std::pair<const size_t&, const size_t&>(a, b);
  });
  for (const auto& [one, other] : {std::pair(a, b), std::pair(b, a)}) {
    Node& node = *nodes_[one];
    const std::string& name = nodes_[other]->name;
    node.to_nodes.erase(name);
    if (!node.member) continue;
    possible ? node.member->peer_connected(name, local(node)) : node.member->peer_lost(name, local(node));
  }
}

void GroupSimulator::crash(size_t index, bool power_fails) {
  Node& node = *nodes_[index];
  const PeerId peer = node.member->group().self();
  for (const Held& held : node.held) settle(held.operation, Operation::Fate::kUnknown);
  node.held.clear();
  for (const auto& task : node.blocked.take_if([](const Task&) { return true; })) {
    settle(task->reply_to.client, Operation::Fate::kUnknown);
  }
  node.to_nodes.clear();
  node.evaluation.reset();
  node.member.reset();
  if (node.flush && !node.flush->done()) {
    // It came that far.
    node.store->fail_commits(random_.below(4), ErrorCode::kFull);
    static_cast<void>(node.flush->run());
    node.store->fail_commits(0, ErrorCode::kFull, 0);
  }
  node.flush.reset();
  node.keyspace.reset();
  node.disk->stop();
  for (const auto& other : nodes_) {
    // Its connections are closed, or vanish.
    if (other->member && random_.chance(0.5)) other->member->group().peer_lost(peer, local(*other));
  }
  ++statistics_.crashes;
  if (!power_fails) return;
  node.disk->files.lose_power();
  // It may have lost all that it had applied; a founder serves even then.
  node.served = node.served && founders_.is_voter(node.life) ? std::optional(Clock()) : std::nullopt;
  ++statistics_.power_losses;
}

void GroupSimulator::lose_disk(size_t index) {
  Node& node = *nodes_[index];
  node.disk = std::make_unique<lmdb_store::TestNode>(random_.next());
  node.store = std::make_unique<lmdb_store::MemoryStore>();
  node.life = ++lives_;
  node.served.reset();
  ++statistics_.lost_disks;
}

// As Shard's.
bool GroupSimulator::store(Node& node, const StoredGroup& stored) {
  if (node.flush || (node.member && random_.chance(0.7))) return false;  // a flush is under way
  node.keyspace->set_group_state(stored.encode());
  if (!node.keyspace->needs_flush()) return true;
  const lmdb_store::Position position = node.member ? node.member->flushable_position() : node.disk->journal().end();
  const bool full = node.member && random_.chance(0.2);
  if (full) node.store->fail_commits(random_.below(4), ErrorCode::kFull);
  const bool done = node.keyspace->begin_flush(position, Keyspace::kWhole)->run().ok();
  if (full) node.store->fail_commits(0, ErrorCode::kFull, 0);
  CHECK(done || full);
  while (node.keyspace->finish_flush()) {
  }
  if (done && node.member) ++statistics_.rebuilds;
  return done;
}

void GroupSimulator::start_flush(Node& node) {
  if (node.flush || !node.keyspace->needs_flush()) return;
  node.keyspace->set_group_state(node.member->stored_state());
  const lmdb_store::Position position = node.member->flushable_position();
  CHECK(node.disk->journal().write().ok() && node.disk->journal().sync().ok());
  node.flush = node.keyspace->begin_flush(position, random_.chance(0.5) ? Keyspace::kWhole : kFlushBytes);
}

void GroupSimulator::continue_flush(Node& node) {
  if (!node.flush->done()) {
    CHECK(node.flush->run().ok());
  } else if (!node.keyspace->finish_flush()) {
    const bool last = std::exchange(node.flush, nullptr)->last;
    if (last) node.disk->journal().release(kShard, node.keyspace->flushed_position());
  }
}

// ---- time passes

void GroupSimulator::step(bool faults) {
  now_ += kMillisecond / 2;
  ++statistics_.turns;
  deliver();
  if (faults) misbehave();
  if (Node* const leader = left_.empty() ? nullptr : any_leader()) {
    for (auto& task : std::exchange(left_, {})) run_or_block(*leader, std::move(task));
  }
  for (size_t client = 0; client < kClients && commands_; ++client) {
    if (random_.chance(0.1)) issue(client);
  }
  if (writers_) mend_connections();
  if (writers_ && commands_ && random_.chance(0.1)) write_alone(*nodes_[random_.below(nodes_.size())]);
  for (size_t i = 0; i < nodes_.size(); ++i) {
    if (nodes_[i]->member && !random_.chance(0.1)) turn(i, !faults || random_.chance(0.7));
  }
  if (random_.chance(0.02)) mend_members();
}

void GroupSimulator::deliver() {
  std::vector<Flight> due;
  const auto later =
      std::stable_partition(wire_.begin(), wire_.end(), [this](const Flight& f) { return f.at <= now_; });
  due.assign(std::make_move_iterator(wire_.begin()), std::make_move_iterator(later));
  wire_.erase(wire_.begin(), later);
  for (const Flight& flight : due) {
    Node& to = *nodes_[flight.to];
    if (!to.member || !reaches(flight.from, flight.to)) continue;
    const std::string& from = nodes_[flight.from]->name;
    if (flight.message) {
      // A message for an earlier life of the node's replica comes to nobody.
      if (flight.to_life == to.member->group().self()) to.member->receive(from, flight.message->view(), local(to));
      continue;
    }
    resp::Limits limits;
    limits.max_bulk_bytes = uint64_t{1} << 30;
    resp::Parser parser(limits);
    resp::Arguments words;
    for (std::string_view left = flight.bytes; !left.empty();) {
      const resp::Parsed parsed = parser.next(left, words);
      CHECK(parsed.outcome == resp::Outcome::kCommand);
      CHECK((words[0] == kWritersMessage ? to.member->receive_writers(from, words, local(to))
                                         : to.member->receive_rebuild(from, words, local(to)))
                .ok());
      if (to.member->rebuilding()) to.served.reset();
      if (words[0] == kWritersMessage) largest_message_ = std::max(largest_message_, parsed.consumed);
      left.remove_prefix(parsed.consumed);
    }
  }
}

void GroupSimulator::turn(size_t index, bool sync) {
  Node& node = *nodes_[index];
  const Time now = local(node);
  if (node.flush && random_.chance(0.1)) continue_flush(node);
  if (random_.chance(0.05)) node.keyspace->evict(64);
  note_committed(node);
  node.member->group().tick(now);
  node.member->end_turn(now);
  CHECK(node.disk->journal().write().ok());
  if (sync && node.member->awaits_sync()) CHECK(node.disk->journal().sync().ok());
  node.member->journal_advanced(now);
  note_committed(node);
  node.member->end_turn(now);
  const int64_t latest_ms = kWallStartMs + node.most_offset_ms + steady_ms() + GroupMember::Options().max_clock_skew_ms;
  CHECK(node.clock.last().ms() <= latest_ms + 1, "no clock follows another that is wrong");
  check_serves(node);
  release(node);
  end_blocked(node);
  send_rebuilds(index);
  if (const consensus::Group& group = node.member->group(); group.leads() && group.term() != node.led) {
    node.led = group.term();
    ++statistics_.leaders;
  }
}

void GroupSimulator::send_rebuilds(size_t index) {
  for (auto& [name, out] : nodes_[index]->to_nodes) {
    if (out.empty()) continue;
    wire_.push_back({now_ + kMillisecond, index, index_of(name), 0, std::nullopt, std::string(out.view())});
    out.clear();
  }
}

// What is committed at one node is what is committed there at all others. To be called before the log can be cut.
void GroupSimulator::note_committed(Node& node) {
  const consensus::Log& entries = node.member->group().log();
  const Index commit = node.member->group().commit();
  for (Index index = std::max(node.seen + 1, entries.first()); index <= commit; ++index) {
    const consensus::OwnedEntry entry(entries.entry(index));
    const auto [there, added] = committed_.try_emplace(index, entry);
    CHECK(there->second == entry, "a committed record does not change");
    statistics_.records += added;
  }
  node.seen = commit;
}

void GroupSimulator::release(Node& node) {
  while (!node.held.empty()) {
    const Held held = node.held.front();
    const bool leads = node.member->leads_in(held.gate.term);
    ReplyFate fate = node.member->fate(held.gate);
    if (fate == ReplyFate::kOpen) {
      if (leads || now_ - history_[held.operation].begin < kPatience) return;
      fate = ReplyFate::kUnknown;
    }
    node.held.pop_front();
    if (fate == ReplyFate::kTrue && !leads) ++statistics_.late;
    settle(held.operation, fate == ReplyFate::kTrue                         ? Operation::Fate::kApplied
                           : fate == ReplyFate::kUnknown && held.gate.wrote ? Operation::Fate::kUnknown
                                                                            : Operation::Fate::kRefused);
  }
}

// ---- what goes wrong

void GroupSimulator::misbehave() {
  if (writers_ && random_.chance(0.0005)) {
    for (size_t i = 0; i < nodes_.size(); ++i) {
      if (nodes_[i]->member) crash(i, true);
    }
  }
  Node& node = *nodes_[random_.below(nodes_.size())];
  const size_t index = index_of(node.name);
  if (!node.member) {
    if (random_.chance(0.02)) start(index);
  } else if (random_.chance(0.001)) {
    crash(index, random_.chance(0.5));
    // One disk at a time: nobody else is down or new, and all that vote have their first or latest disk.
    const bool all_vote = std::all_of(nodes_.begin(), nodes_.end(), [&](const auto& other) {
      if (other->name == node.name) return true;
      if (!other->member) return false;
      const Configuration& configuration = other->member->group().configuration();
      // While one of three is rebuilt, the others have to be there (model, "Rebuild").
      return !configuration.joint() && !other->member->rebuilding() && !other->member->group().needs_rebuild() &&
             configuration.voters().size() == nodes_.size() &&
             std::all_of(nodes_.begin(), nodes_.end(),
                         [&](const auto& each) { return configuration.is_voter(each->life); });
    });
    if (all_vote && random_.chance(0.5)) lose_disk(index);
  } else if (random_.chance(0.005)) {
    start_flush(node);
  } else if (random_.chance(0.002) && node.member->serves()) {
    static_cast<void>(node.member->transfer(nodes_[random_.below(nodes_.size())]->name, local(node)));
  }
  if (random_.chance(0.002)) node.wall_offset_ms = random_.between(-kWallJumpMs, kWallJumpMs);
  node.most_offset_ms = std::max(node.most_offset_ms, node.wall_offset_ms);
  if (random_.chance(0.002)) {
    cut_.clear();
    for (size_t a = 0; a < nodes_.size(); ++a) {
      for (size_t b = 0; b < nodes_.size(); ++b) {
        if (a != b && random_.chance(0.25)) cut_[{a, b}] = true;
      }
    }
  } else if (random_.chance(0.004)) {
    cut_.clear();
  }
  if (random_.chance(0.01) && !wire_.empty()) {
    const auto lost = wire_.begin() + static_cast<ptrdiff_t>(random_.below(wire_.size()));
    if (lost->message) wire_.erase(lost);
  }
}

void GroupSimulator::mend_members() {
  std::vector<std::string> names;
  std::vector<PeerId> lives;
  for (const auto& node : nodes_) {
    names.push_back(node->name);
    lives.push_back(node->member ? node->life : consensus::kNoPeer);
  }
  for (const auto& node : nodes_) {
    if (node->member) node->member->mend_membership(names, lives, local(*node));
  }
}

// ---- clients

// One that leads, or thinks so.
GroupSimulator::Node* GroupSimulator::any_leader() {
  std::vector<Node*> candidates;
  for (const auto& node : nodes_) {
    if (node->member && node->member->serves()) candidates.push_back(node.get());
  }
  return candidates.empty() ? nullptr : candidates[random_.below(candidates.size())];
}

void GroupSimulator::issue(size_t client) {
  if (busy_[client]) return;
  Node* const node = any_leader();
  if (node == nullptr) return;
  const size_t operation = history_.size();
  history_.push_back({.commands = writers_ && random_.chance(0.3) ? count_words() : source_.next(), .begin = now_});
  busy_[client] = operation;
  const CommandWords& words = history_.back().commands[0];
  auto task = std::make_unique<Task>();
  task->reply_to.client = operation;
  task->spec = find_command(words[0]);
  task->payload = OwnedArguments(std::vector<std::string_view>(words.begin(), words.end()));
  task->blocked_since_ms = steady_ms();
  run_or_block(*node, std::move(task));
}

Outcome GroupSimulator::run_command(Node& node, Task& task, const CommandWords& words, std::string& reply) {
  const std::vector<std::string_view> args(words.begin(), words.end());
  const CommandSpec* const spec = find_command(words[0]);
  // In a transaction nothing waits.
  const bool may_wait = (spec->flags & kBlocking) != 0 && history_[task.reply_to.client].commands.size() == 1;
  resp::OutputBuffer out;
  resp::Writer writer(out, resp::Protocol::kResp2);
  Call call{.spec = spec,
            .args = args,
            .database = 0,
            .now_ms = node.clock.time(wall_ms(node)),
            .evaluation = node.evaluation.get(),
            .writer = &writer,
            .state = may_wait ? &task.state : nullptr};
  const Outcome outcome = spec->run(call);
  reply = out.view();
  return outcome;
}

// As Shard::Impl::begin does.
Record& GroupSimulator::begin_record(Node& node, bool strong) {
  GroupMember& member = *node.member;
  const int64_t time_ms = node.clock.time(wall_ms(node));
  const Hlc stamp = std::max(Hlc{node.clock.last().value + 1}, Hlc::at_ms(time_ms));
  const Dot dot = strong ? Dot{log_, member.next_number()} : member.next_write();
  Record& record = node.evaluation->effects().record();
  node.evaluation->begin(strong, std::max(time_ms, stamp.ms()), {dot, stamp, record.context});
  record.dot = dot;
  record.hlc = stamp;
  record.context = strong ? member.next_context() : node.keyspace->applied();
  return record;
}

// As Shard::run does, and Executor::run_transaction. The reply is held, or the command waits (kBlock).
Outcome GroupSimulator::evaluate(Node& node, Task& task) {
  const size_t operation = task.reply_to.client;
  Operation& its = history_[operation];
  Evaluation& evaluation = *node.evaluation;
  GroupMember& member = *node.member;
  Record& record = begin_record(node, true);
  its.replies.clear();
  for (const CommandWords& words : its.commands) {
    const Outcome outcome = run_command(node, task, words, its.replies.emplace_back());
    if (outcome == Outcome::kBlock) return outcome;
    CHECK(outcome == Outcome::kDone);
  }
  its.wrote = !evaluation.effects().empty();
  its.position = member.group().log().last();
  if (its.wrote) {
    its.entry.term = member.group().term();
    Encoder encoder(its.entry.record);
    encode_record(record, member.retired_writers().shorten(record.context), encoder);
    if (!member.propose(record, local(node)).ok()) {
      settle(operation, Operation::Fate::kRefused);
      return Outcome::kDone;
    }
    ++its.position;
    node.blocked.note(record);
  }
  node.held.push_back({operation, member.reply_gate(its.wrote, {true, evaluation.saw_unsettled()}, local(node))});
  return Outcome::kHeld;
}

// ---- blocking commands, as executor_blocking.cc has them

void GroupSimulator::run_or_block(Node& node, std::unique_ptr<Task> task) {
  if (evaluate(node, *task) == Outcome::kBlock) {
    ++statistics_.blocked;
    node.blocked.add(std::move(task));
  }
  serve_blocked(node);
}

void GroupSimulator::serve_blocked(Node& node) {
  while (const std::optional<BlockedTasks::Key> key = node.blocked.next_ready()) {
    BlockedTasks::Turn turn;
    while (Task* const task = node.blocked.next(*key, turn)) {
      if (!node.member->serves()) return;
      Awaited& awaited = static_cast<Awaited&>(*task->state);
      awaited.woken_by = key->name;
      const Outcome outcome = evaluate(node, *task);
      awaited.woken_by.reset();
      if (outcome == Outcome::kBlock) continue;
      ++statistics_.served;
      node.blocked.take(turn);
    }
  }
}

// Whose time is up is told that there was nothing; who waits where nobody leads any more goes on elsewhere.
void GroupSimulator::end_blocked(Node& node) {
  if (!node.member->serves()) {
    for (auto& task : node.blocked.take_if([](const Task&) { return true; })) left_.push_back(std::move(task));
  }
  while (const std::unique_ptr<Task> task = node.blocked.take_overdue(steady_ms())) {
    Operation& its = history_[task->reply_to.client];
    its.replies = {"*-1\r\n"};
    its.wrote = false;
    its.position = node.member->group().log().last();
    node.held.push_back({task->reply_to.client, node.member->reply_gate(false, {true, false}, local(node))});
  }
}

void GroupSimulator::settle(size_t operation, Operation::Fate fate) {
  Operation& its = history_[operation];
  its.fate = fate;
  its.end = now_;
  for (std::optional<size_t>& busy : busy_) {
    if (busy == operation) busy.reset();
  }
  if (fate == Operation::Fate::kApplied) ++statistics_.applied;
  if (fate == Operation::Fate::kUnknown) ++statistics_.unknown;
  if (fate == Operation::Fate::kRefused) ++statistics_.refused;
}

// ---- a run, and what must hold

// Everybody is there, votes and has everything, and nobody waits.
bool GroupSimulator::quiet() {
  const Index last = committed_.empty() ? 0 : committed_.rbegin()->first;
  bool led = false;
  if (!left_.empty()) return false;
  for (const auto& node : nodes_) {
    if (!node->member || node->member->rebuilding() || !node->held.empty() || !node->blocked.empty()) return false;
    if (node->keyspace->applied()[log_] != last || node->member->group().log().last() != last) return false;
    if (!node->member->votes()) return false;
    led |= node->member->serves();
  }
  return led && (!writers_ || writers_quiet());
}

std::string GroupSimulator::describe() const {
  std::string text;
  const auto list = [&text](const char* title, const std::vector<Member>& members) {
    text += title;
    for (const Member& member : members) text += " " + std::to_string(member.id) + "@" + member.node;
  };
  for (const auto& node : nodes_) {
    const consensus::Group& group = node->member->group();
    text += node->name + " life " + std::to_string(node->life) + " as " + std::to_string(group.self()) + " term " +
            std::to_string(group.term()) + (group.leads() ? " leads" : "") + (group.rebuilding() ? " rebuilding" : "") +
            " log " + std::to_string(group.log().first()) + "…" + std::to_string(group.log().last()) + " commit " +
            std::to_string(group.commit()) + " durable " + std::to_string(group.durable_index());
    list(", voters", group.configuration().voters());
    list(", outgoing", group.configuration().outgoing());
    list(", learners", group.configuration().learners());
    const auto show = [&](const char* title, const Clock& clock) {
      text += title;
      for (const Dot& end : clock)
        text += " " + std::to_string(end.log.value % 1000) + ":" + std::to_string(end.number);
    };
    const WriterLogs& writers = node->member->writers();
    if (writers_) {
      text += ", writes " + std::to_string(writers.identity().log.value % 1000);
      show(", applied", node->keyspace->applied());
      show(", held", writers.held());
      show(", settled", writers.settled());
      text += ", retired";
      for (const Dot& end : writers.held()) {
        if (node->member->retired_writers().contains(end.log)) text += " " + std::to_string(end.log.value % 1000);
      }
    }
    text += "\n";
  }
  return text;
}

std::string GroupSimulator::run(int milliseconds) {
  const Time end = now_ + milliseconds * kMillisecond;
  while (now_ < end) step(true);
  cut_.clear();
  for (size_t i = 0; i < nodes_.size(); ++i) {
    if (!nodes_[i]->member) start(i);
  }
  const Time patience = now_ + 60'000 * kMillisecond;
  const uint64_t applied = statistics_.applied;
  while (statistics_.applied < applied + 20 && now_ < patience) step(false);
  if (statistics_.applied < applied + 20) return "no command is served after all is healed\n" + describe();
  commands_ = false;
  while (!quiet() && now_ < patience) step(false);
  if (!quiet()) return "the nodes do not come to one state after all is healed\n" + describe();
  if (std::string wrong = check_history(); !wrong.empty()) return wrong;
  if (std::string wrong = check_contexts(); !wrong.empty()) return wrong;
  if (std::string wrong = check_states(); !wrong.empty() || !writers_) return wrong;
  for (const Dot& last : nodes_[0]->keyspace->applied()) {
    statistics_.retired += nodes_[0]->member->retired_writers().contains(last.log);
  }
  if (std::string wrong = check_counts(); !wrong.empty()) return wrong;
  if (std::string wrong = check_pool(); !wrong.empty()) return wrong;
  return check_join();
}

}  // namespace capstan
