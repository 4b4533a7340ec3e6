#include "simulation/connections/pipeline_workload.h"

#include <algorithm>
#include <utility>

#include "resp/reply_items.h"
#include "server/client/connection.h"
#include "simulation/list_append_check.h"
#include "simulation/simulation_checks.h"

namespace capstan {
namespace {

CommandWords script_of_appends(const std::vector<CommandWords>& appends, bool declares_last_key) {
  CommandWords words{
      "eval", "local r = {} for i = 1, #ARGV, 2 do r[#r + 1] = redis.call('rpush', ARGV[i], ARGV[i + 1]) end return r",
      "2", appends[0][1], (declares_last_key ? appends.back() : appends[0])[1]};
  for (const CommandWords& append : appends) words.insert(words.end(), append.begin() + 1, append.end());
  return words;
}

bool begins_with(const ObservedTransaction& request, std::string_view verb) { return request.commands[0][0] == verb; }

bool share_a_key(const ObservedTransaction& a, const ObservedTransaction& b) {
  const auto key = [](const CommandWords& words) -> const std::string& { return words[1]; };
  return std::ranges::find_first_of(a.commands, b.commands, {}, key, key) != a.commands.end();
}

}  // namespace

PipelineWorkload::PipelineWorkload(uint64_t seed, SimulatedCluster& cluster, Findings& findings)
    : random_(seed), cluster_(cluster), findings_(findings) {
  const SlotTable table = SlotTable::even(6);
  for (const SlotTable::Range& range : table.ranges())
    logs_.push_back(ShardKeys(range.slots).key(transaction_keys::kLog));
}

// ---- requests

// Reconnects if necessary. Returns nullptr if the chosen node is down.
PipelineWorkload::SharedConnection* PipelineWorkload::usable(SharedConnection*& slot) {
  if (slot != nullptr && !slot->lost) return slot;
  const SimulatedNode& node = cluster_.any_node(random_);
  return node.process ? slot = &connections_.emplace_back(SharedConnection{node, connections_.size() + 1}) : nullptr;
}

void PipelineWorkload::step() {
  constexpr size_t kMostInFlight = 32;
  if ((subscriber_ == nullptr || subscriber_->lost) && usable(subscriber_) != nullptr) subscribe(*subscriber_);
  if (heard_ && usable(subscribers_reader_) != nullptr &&
      subscribers_reader_->answered == subscribers_reader_->requests.size()) {
    send(*subscribers_reader_, snapshot());
    history_.back().follows.push_back(*std::exchange(heard_, std::nullopt));
  }
  SharedConnection* const connection = random_.chance(0.03) ? usable(open_[random_.below(open_.size())]) : nullptr;
  if (connection == nullptr) return;
  if (connection->answered > 0 && random_.chance(0.02))
    return cluster_.enter(connection->node).disconnect(connection->id);
  const bool suits_a_run = random_.chance(0.6);
  for (int64_t left = random_.between(1, suits_a_run ? 16 : 8);
       left > 0 && connection->requests.size() < connection->answered + kMostInFlight; --left)
    send_any(*connection, !suits_a_run);
}

bool PipelineWorkload::finished() const {
  return std::ranges::all_of(
      connections_, [](const SharedConnection& each) { return each.lost || each.answered == each.requests.size(); });
}

CommandWords PipelineWorkload::new_append() {
  return {"rpush", logs_[random_.below(logs_.size())], std::to_string(++values_)};
}

PipelineWorkload::Commands PipelineWorkload::snapshot() const {
  Commands reads;
  for (const std::string& log : logs_) reads.push_back({"lrange", log, "0", "-1"});
  return reads;
}

void PipelineWorkload::send_any(SharedConnection& connection, bool may_publish) {
  const std::string label = std::to_string(connection.id) + ' ' + std::to_string(history_.size());
  const uint64_t choice = random_.below(may_publish ? 20 : 17);
  if (choice < 10) return send(connection, {new_append()}, choice == 0);
  if (choice < 13) return send(connection, {new_append(), new_append()}, choice == 10);
  if (choice < 16) return send(connection, {snapshot()[random_.below(logs_.size())]});
  if (choice < 17) return send(connection, snapshot());
  send(connection, {choice < 19 ? CommandWords{"publish", "news", label} : CommandWords{"echo", label}});
}

void PipelineWorkload::send(SharedConnection& connection, Commands commands, bool as_script) {
  const size_t index = connection.requests.emplace_back(history_.size());
  history_.push_back({commands, ++events_});
  if (as_script) commands = {script_of_appends(commands, random_.chance(0.7))};
  SimulatedProcess& process = cluster_.enter(connection.node);
  process.submit({.client = connection.id, .commands = std::move(commands)},
                 [this, &connection, index, as_script](const SimulatedReply& reply) {
                   note_reply(connection, index, as_script, reply);
                 });
  process.listen(connection.id, [&connection](const SimulatedReply& extra) {
    CHECK(extra.connection_lost, "a request is answered once");
    connection.lost = true;
  });
}

void PipelineWorkload::note_reply(SharedConnection& connection, size_t index, bool is_script,
                                  const SimulatedReply& reply) {
  if (reply.connection_lost) return;
  if (++connection.answered == connection.requests.size()) connection.may_have_gap = false;
  ObservedTransaction& request = history_[index];
  if (reply.refused()) request.fate = ObservedTransaction::Fate::kNoEffect;
  if (reply.refused() || reply.uncertain()) return;
  request.end = ++events_;
  request.fate = ObservedTransaction::Fate::kCommitted;
  request.replies = split_replies(std::string_view(reply.bytes).substr(is_script ? reply.bytes.find('\n') + 1 : 0));
  const bool fits = begins_with(request, "echo") ? resp::first_reply(reply.bytes).text == request.commands[0][1]
                                                 : !reply.failed() && request.replies.size() == request.commands.size();
  findings_.expect(fits, "replies come in order", describe_commands(request.commands) + " is answered " + reply.bytes);
}

void PipelineWorkload::failed(uint64_t client) {
  if (client - 1 < connections_.size()) connections_[client - 1].may_have_gap = true;
}

// ---- messages

void PipelineWorkload::subscribe(SharedConnection& connection) {
  subscribed_from_ = SIZE_MAX;
  for (SharedConnection& each : connections_) each.last_message = 0;
  SimulatedProcess& process = cluster_.enter(connection.node);
  process.submit({.client = connection.id, .commands = {CommandWords{"subscribe", "news"}}},
                 [this](const SimulatedReply&) { subscribed_from_ = history_.size(); });
  process.listen(connection.id, [this, &connection](const SimulatedReply& message) {
    connection.lost = message.connection_lost;
    if (!connection.lost) hear(array_elements(message.bytes).at(2));
  });
}

void PipelineWorkload::hear(const std::string& message) {
  SharedConnection& publisher = connections_.at(std::stoul(message) - 1);
  const size_t index = std::stoul(message.substr(message.find(' ')));
  const size_t previous = std::exchange(publisher.last_message, index);
  const auto is_missed = [&](size_t other) {
    return other > previous && other >= subscribed_from_ && other < index && begins_with(history_[other], "publish");
  };
  findings_.expect((previous == 0 || previous < index) && std::ranges::none_of(publisher.requests, is_missed),
                   "messages come once and in order", message + " after " + std::to_string(previous));
  heard_ = index;
}

// ---- checks

// A read may pass publications, and reads of other shards. A write that was answered UNCERTAIN may take
// effect at any time. In the order `key`, a write may pass publications too.
void PipelineWorkload::order_requests(const SharedConnection& connection) {
  const bool orders_by_key = cluster_.options().settings.pipeline_order == PipelineOrder::kKey;
  for (const size_t index : connection.requests) {
    ObservedTransaction& later = history_[index];
    if (later.fate != ObservedTransaction::Fate::kCommitted || begins_with(later, "echo")) continue;
    for (const size_t before : connection.requests) {
      const ObservedTransaction& earlier = history_[before];
      if (before >= index || earlier.end < later.begin || begins_with(earlier, "echo")) continue;
      if (orders_by_key && begins_with(earlier, "publish") && !begins_with(later, "publish")) continue;
      if (!begins_with(later, "lrange") || begins_with(earlier, "rpush") || share_a_key(earlier, later))
        later.follows.push_back(before);
    }
  }
}

void PipelineWorkload::check_prefix(const SharedConnection& connection, const FinalValues& values) {
  const ObservedTransaction* missing = nullptr;
  for (const size_t index : std::span(connection.requests).subspan(connection.answered)) {
    const ObservedTransaction& request = history_[index];
    if (!begins_with(request, "rpush")) continue;
    const bool is_present = std::ranges::contains(values.at(request.commands[0][1]), request.commands[0][2]);
    if (missing != nullptr) {
      findings_.expect(
          !is_present, "a broken connection leaves a prefix",
          describe_commands(request.commands) + " took effect without " + describe_commands(missing->commands));
    }
    if (!is_present) missing = &request;
  }
}

void PipelineWorkload::check() {
  const SimulatedRequest read{.client = connections_.size() + 1, .commands = snapshot()};
  std::string reply;
  CHECK(cluster_.step_until([&] { return !(reply = cluster_.call(cluster_.nodes()[0], read)).starts_with('-'); }),
        reply);
  FinalValues values;
  const std::vector<std::string> lists = split_replies(reply);
  for (size_t i = 0; i < logs_.size(); ++i) values[logs_[i]] = array_elements(lists.at(i));
  for (const SharedConnection& connection : connections_) {
    order_requests(connection);
    if (!connection.may_have_gap) check_prefix(connection, values);
  }
  const std::string wrong = check_list_appends(history_, values);
  findings_.expect(wrong.empty(), "requests take effect in order", wrong);
}

}  // namespace capstan
