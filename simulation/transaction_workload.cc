#include "simulation/transaction_workload.h"

#include <algorithm>
#include <utility>

#include "server/client/client_set.h"
#include "simulation/simulation_checks.h"

namespace capstan {
namespace {

// A script that runs the commands, and returns an array of their replies. It declares each command's first key.
CommandWords as_script(const std::vector<CommandWords>& commands) {
  CommandWords words{"eval",
                     "local replies, at = {}, 1 "
                     "while at <= #ARGV do "
                     "  replies[#replies + 1] = redis.call(unpack(ARGV, at + 1, at + ARGV[at])) "
                     "  at = at + ARGV[at] + 1 "
                     "end "
                     "return replies",
                     std::to_string(commands.size())};
  for (const CommandWords& command : commands) words.push_back(command[1]);
  for (const CommandWords& command : commands) {
    words.push_back(std::to_string(command.size()));
    words.insert(words.end(), command.begin(), command.end());
  }
  return words;
}

}  // namespace

TransactionWorkload::TransactionWorkload(uint64_t seed, SimulatedCluster& cluster, std::span<const ShardKeys> ranges,
                                         Coverage& coverage)
    : random_(seed), cluster_(cluster), ranges_(ranges), coverage_(coverage), weak_clients_(2) {
  constexpr int kClients = 10;
  for (int i = 0; i < kClients; ++i) clients_.push_back({RequestId{"client-" + std::to_string(i)}});
}

void TransactionWorkload::fail(const Commands& commands, const std::string& violation) {
  if (violation_.empty()) violation_ = describe_commands(commands) + " " + violation;
}

// ---- commands

std::string TransactionWorkload::key(size_t range, const std::string& name) {
  return *keys_.insert(ranges_[range].key(name)).first;
}

// New keys replace old ones, so that lists stay short and MSETNX finds free keys.
std::string TransactionWorkload::recent_key(const char* kind, size_t requests_per_key) {
  return kind + std::to_string(history_.size() / requests_per_key + random_.below(2));
}

// In different ranges.
std::pair<std::string, std::string> TransactionWorkload::two_keys(const std::string& name) {
  const size_t first = random_.below(ranges_.size());
  const size_t second = (first + 1 + random_.below(ranges_.size() - 1)) % ranges_.size();
  return {key(first, name), key(second, name)};
}

CommandWords TransactionWorkload::log_command() {
  const std::string log = any_key(recent_key(transaction_keys::kLog, 100));
  return random_.chance(0.5) ? CommandWords{"rpush", log, unique_value()} : CommandWords{"lrange", log, "0", "-1"};
}

void TransactionWorkload::add_commands(Commands& commands) {
  const uint64_t choice = random_.below(8);
  if (choice <= 1) {
    const auto [from, to] = two_keys(choice == 0 ? transaction_keys::kAccount : SimulationHistory::kCounter);
    const std::string amount = std::to_string(random_.between(1, 9));
    commands.insert(commands.end(), {{"decrby", from, amount}, {"incrby", to, amount}});
  } else if (choice == 2) {
    CommandWords& audit = commands.emplace_back(CommandWords{"mget"});
    for (size_t range = 0; range < ranges_.size(); ++range) audit.push_back(key(range, transaction_keys::kAccount));
  } else if (choice <= 4) {
    const auto [from, to] = two_keys(transaction_keys::kPurse);
    commands.push_back({"lmove", from, to, "left", "right"});
  } else if (choice == 5) {
    for (size_t range = 0; range < ranges_.size(); ++range)
      commands.push_back({"lrange", key(range, transaction_keys::kPurse), "0", "-1"});
  } else if (choice == 6) {
    const auto [first, second] = two_keys(recent_key(transaction_keys::kClaim, 20));
    const std::string value = unique_value();
    commands.push_back({"msetnx", first, value, second, value});
  } else {
    const std::string pool = any_key(SimulationHistory::kPool);
    commands.insert(commands.end(), {CommandWords{"smembers", pool}, CommandWords{"del", pool}});
  }
}

// Appends beside other commands show whether those took effect as a whole, and once.
TransactionWorkload::Commands TransactionWorkload::random_commands() {
  Commands commands;
  const bool mixed = random_.chance(0.6);
  for (int64_t left = mixed ? random_.between(-1, 2) : random_.between(1, 4); left > 0; --left)
    commands.push_back(log_command());
  if (mixed) add_commands(commands);
  if (mixed && random_.chance(0.2)) commands.push_back(log_command());
  return commands;
}

// ---- sequences of requests

void TransactionWorkload::begin(Client& client) {
  if (random_.chance(0.1)) {
    const auto [from, to] = two_keys(transaction_keys::kAccount);
    return transfer_with_watch(client, {from, to});
  }
  if (random_.chance(0.05)) {
    const CommandWords note{"sadd", any_key(transaction_keys::kNotes), unique_value()};
    return write_weakly(client, note, [this, &client, note] {
      transact(client, {.commands = {log_command(), {"sismember", note[1], note[2]}}});
    });
  }
  if (random_.chance(0.3)) return run_script(client);
  transact(client, {.commands = random_commands()}, [this, &client](const ObservedTransaction& transaction) {
    if (random_.chance(0.3)) read_own_append(client, transaction);
  });
}

// Scripts on the same accounts share their commits, so the appends show whether each took effect once.
void TransactionWorkload::run_script(Client& client) {
  const auto [from, to] = two_keys(transaction_keys::kAccount);
  const SimulatedRequest request{.commands = {{"decrby", from, "1"}, log_command(), {"incrby", to, "1"}}};
  SimulatedRequest script{.commands = {as_script(request.commands)}};
  script.consistency.timeout_ms = 1000;
  history_.push_back({request.commands, ++events_});
  send(client, script, [this, &client, request, index = history_.size() - 1](SimulatedReply reply) {
    if (reply.bytes.starts_with('*')) reply.bytes.erase(0, reply.bytes.find('\n') + 1);
    coverage_.scripts += note_reply(client, request, history_[index], reply);
  });
}

// Only WATCH keeps this transfer from overwriting another one.
void TransactionWorkload::transfer_with_watch(Client& client, const std::vector<std::string>& accounts) {
  const auto write = [this, &client, accounts](const ObservedTransaction& read) {
    const std::vector<std::string> balances = array_elements(read.replies[0]);
    Commands commands{{"set", accounts[0], std::to_string(std::stoll(balances[0]) - 1)},
                      {"set", accounts[1], std::to_string(std::stoll(balances[1]) + 1)},
                      log_command()};
    transact(client, {.commands = std::move(commands)});
  };
  client.watches = true;
  send(client, {.commands = {{"watch", accounts[0], accounts[1]}}},
       [this, &client, accounts, write](const SimulatedReply& reply) {
         if (!reply.failed()) transact(client, {.commands = {{"mget", accounts[0], accounts[1]}}}, write);
       });
}

void TransactionWorkload::read_own_append(Client& client, const ObservedTransaction& transaction) {
  const auto append = std::ranges::find(transaction.commands, "rpush", [](const auto& words) { return words[0]; });
  if (append == transaction.commands.end() || !client.node->process) return;
  const SimulatedRequest read{.consistency = {{.level = Level::kLocal, .timeout_ms = 100}, -1, true},
                              .commands = {{"lrange", (*append)[1], "0", "-1"}}};
  send(client, read, [this, read, value = (*append)[2]](const SimulatedReply& reply) {
    if (reply.bytes.starts_with('-')) return;
    ++coverage_.session_reads;
    if (!std::ranges::contains(array_elements(reply.bytes), value))
      fail(read.commands, "at LOCAL SESSION misses its client's append of " + value);
  });
}

void TransactionWorkload::write_weakly(Client& client, const CommandWords& command, const std::function<void()>& then) {
  const Level level = random_.chance(0.5) ? Level::kLocal : Level::kEventual;
  client.wrote_weakly = true;
  weak_writes_.push_back({{command}});
  send(client, {.consistency = {{.level = level, .timeout_ms = 50}}, .commands = {command}},
       [this, &client, then, index = weak_writes_.size() - 1](const SimulatedReply& reply) {
         if (reply.refused()) weak_writes_[index].fate = ObservedTransaction::Fate::kNoEffect;
         if (!reply.bytes.starts_with('-')) weak_writes_[index].fate = ObservedTransaction::Fate::kCommitted;
         if (reply.bytes.starts_with('-') || !client.node->process) return;
         ++coverage_.weak_writes;
         if (then) then();
       });
}

// The check of a pool needs the reply of every request that empties it, so those always have an ID. A copy is sent on a
// new connection, which has no weak writes and watches no keys.
void TransactionWorkload::transact(Client& client, SimulatedRequest request, const OnCommit& on_commit) {
  const bool empties_pool = std::ranges::any_of(request.commands, [](const auto& words) { return words[0] == "del"; });
  if (!client.wrote_weakly && !client.watches && (empties_pool || random_.chance(0.2))) {
    ++client.last_id.serial;
    request.consistency.id = client.last_id;
  }
  request.consistency.timeout_ms = random_.chance(0.5) ? 100 : 1000;
  history_.push_back({request.commands, ++events_});
  send_copy(client, request, history_.size() - 1, on_commit);
}

void TransactionWorkload::send_copy(Client& client, const SimulatedRequest& request, size_t index,
                                    const OnCommit& on_commit) {
  send(client, request, [this, &client, request, index, on_commit](const SimulatedReply& reply) {
    const bool has_result = note_reply(client, request, history_[index], reply);
    if (request.consistency.id && (!has_result || random_.chance(0.1))) {
      coverage_.retried += reply.uncertain();
      disconnect(client);
      client.next = [this, &client, request, index] { send_copy(client, request, index, {}); };
    } else if (history_[index].fate == ObservedTransaction::Fate::kCommitted && on_commit) {
      on_commit(history_[index]);
    }
  });
}

// Returns whether the reply is the request's result. A refusal says nothing about earlier copies.
bool TransactionWorkload::note_reply(const Client& client, const SimulatedRequest& request,
                                     ObservedTransaction& transaction, const SimulatedReply& reply) {
  using Fate = ObservedTransaction::Fate;
  if (reply.uncertain() || reply.refused()) {
    ++(reply.uncertain() ? coverage_.unknown : coverage_.refused);
    if (reply.refused() && !request.consistency.id) transaction.fate = Fate::kNoEffect;
    return false;
  }
  const bool is_guarded = client.watches && request.commands.size() > 1;
  const bool aborted = is_guarded && reply.bytes == "*-1\r\n";
  std::vector<std::string> replies = split_replies(aborted ? "" : reply.bytes);
  const auto is_error = [](const std::string& each) { return each.starts_with('-'); };
  if (!aborted && (replies.size() != request.commands.size() || std::ranges::any_of(replies, is_error))) {
    fail(request.commands, "is answered " + reply.bytes);
  } else if (transaction.end != 0) {
    ++coverage_.repeated;
    if (replies != transaction.replies) fail(request.commands, "with an ID gets two different results");
  } else {
    transaction.end = ++events_;
    transaction.fate = aborted ? Fate::kNoEffect : Fate::kCommitted;
    transaction.replies = std::move(replies);
    coverage_.committed += !aborted;
    if (is_guarded) ++(aborted ? coverage_.watch_failed : coverage_.watch_passed);
  }
  return true;
}

// ---- connections

bool TransactionWorkload::connect(Client& client) {
  const SimulatedNode& node = cluster_.any_node(random_);
  if (!node.process) return false;
  disconnect(client);
  client.node = &node;
  client.connection = ++connections_;
  client.wrote_weakly = client.watches = false;
  return true;
}

void TransactionWorkload::disconnect(Client& client) {
  const SimulatedNode* const node = std::exchange(client.node, nullptr);
  if (node != nullptr && node->process) cluster_.enter(*node).disconnect(client.connection);
}

// `on_reply` runs in the next step, because it may send to another process. The node cannot have restarted by then.
void TransactionWorkload::send(Client& client, SimulatedRequest request, const OnReply& on_reply) {
  if (!client.node->process) return on_reply({"-CLUSTERDOWN the node is down\r\n"});
  request.client = client.connection;
  client.waits = true;
  cluster_.enter(*client.node).submit(std::move(request), [&client, on_reply](const SimulatedReply& reply) {
    client.waits = false;
    client.next = [on_reply, reply] { on_reply(reply); };
  });
}

bool TransactionWorkload::finish() {
  bool finished = true;
  for (std::deque<Client>* const clients : {&clients_, &weak_clients_}) {
    for (Client& client : *clients) {
      if (client.next && (client.node != nullptr || (random_.chance(0.1) && connect(client))))
        std::exchange(client.next, nullptr)();
      finished &= !client.waits && !client.next;
    }
  }
  return finished;
}

void TransactionWorkload::step() {
  finish();
  const auto starts = [this](Client& client) {
    return !client.waits && !client.next && random_.chance(0.05) && connect(client);
  };
  for (Client& client : clients_) {
    if (starts(client)) begin(client);
  }
  for (Client& client : weak_clients_) {
    if (!starts(client)) continue;
    write_weakly(client,
                 random_.chance(0.5) ? CommandWords{"sadd", any_key(SimulationHistory::kPool), unique_value()}
                                     : CommandWords{"incr", any_key(SimulationHistory::kCounter)},
                 {});
  }
}

// ---- before and after the run

// Repeats a refused command, because a leadership may be moving.
std::string TransactionWorkload::call(const CommandWords& command) {
  const bool reads = (find_command(command[0])->flags & kWrite) == 0;
  SimulatedReply reply;
  const auto succeeds = [&] {
    reply.bytes =
        cluster_.call(*cluster_.homes()[0], {.client = ++connections_, .commands = {command}, .is_last = true});
    return !reply.refused() && !(reads && reply.uncertain());
  };
  CHECK(cluster_.step_until(succeeds) && !reply.bytes.starts_with('-'), reply.bytes);
  return reply.bytes;
}

void TransactionWorkload::set_up() {
  for (size_t range = 0; range < ranges_.size(); ++range) {
    call({"set", key(range, transaction_keys::kAccount), std::to_string(transaction_keys::kFirstBalance)});
    CommandWords fill{"rpush", key(range, transaction_keys::kPurse)};
    for (size_t i = 0; i < transaction_keys::kCoinsPerShard; ++i) fill.push_back(unique_value());
    call(fill);
  }
}

FinalValues TransactionWorkload::read_final_values() {
  using transaction_keys::is_kind;
  FinalValues values;
  for (const std::string& name : keys_) {
    const bool is_list = is_kind(name, transaction_keys::kLog) || is_kind(name, transaction_keys::kPurse);
    const bool is_set = is_kind(name, transaction_keys::kNotes) || is_kind(name, SimulationHistory::kPool);
    const std::string reply =
        call(is_list ? CommandWords{"lrange", name, "0", "-1"} : CommandWords{is_set ? "smembers" : "mget", name});
    values[name] = reply == "*1\r\n$-1\r\n" ? std::vector<std::string>() : array_elements(reply);
  }
  return values;
}

}  // namespace capstan
