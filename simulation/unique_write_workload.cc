#include "simulation/unique_write_workload.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>

#include "resp/reply_items.h"
#include "simulation/simulation_checks.h"

namespace capstan {
namespace {

constexpr uint64_t kCheckingClient = uint64_t{1} << 28;
constexpr size_t kIncrementsPerCounter = 24;
constexpr size_t kBitsPerIncrement = 2;
constexpr Database kFlushedDatabases = 3;  // from 1 on; each is flushed at most once

}  // namespace

// ---- requests

void UniqueWriteWorkload::set_up() {
  for (const ShardKeys& range : ranges_) {
    for (int i = 0; i < 3; ++i) {
      old_keys_.push_back(range.key("old-" + std::to_string(old_keys_.size())));
      call(0, {"set", old_keys_.back(), "old"});
    }
  }
}

void UniqueWriteWorkload::send(const SimulatedNode* node) {
  if (node == nullptr) node = &cluster_.any_node(random_);
  if (!node->process) return;
  const uint64_t choice = random_.below(10);
  if (choice < 3) return increment(*node);
  if (choice < 5) return remove(*node);
  if (choice == 5) return use_flushed_database(*node);
  if (choice == 6) return read_old_key(*node);
  Key& key = add_key(0, draw_range(), "once-");
  key.writes.push_back(write(*node, 0, {"set", key.name, "1"}, draw_consistency()));
}

const ShardKeys& UniqueWriteWorkload::draw_range() {
  const std::optional<cluster::SlotTransfer>& transfer = cluster_.map()->layout.transfer;
  if (transfer && transfer->slots.size() != 0 && std::exchange(moving_slots_, transfer->slots) != transfer->slots)
    moving_keys_.emplace(moving_slots_);
  return moving_keys_ && random_.chance(0.7) ? *moving_keys_ : ranges_[random_.below(ranges_.size())];
}

Consistency UniqueWriteWorkload::draw_consistency() {
  const Level level = random_.chance(0.5) ? Level::kLocal : random_.chance(0.7) ? Level::kEventual : Level::kStrong;
  return {{.level = level, .timeout_ms = random_.chance(0.5) ? 50 : 1500}};
}

UniqueWriteWorkload::Key& UniqueWriteWorkload::add_key(Database database, const ShardKeys& range, const char* kind) {
  return keys_.emplace_back(Key{database, range.key(kind + std::to_string(keys_.size()))});
}

void UniqueWriteWorkload::increment(const SimulatedNode& node) {
  const ShardKeys& range = draw_range();
  const auto found = std::ranges::find_if(keys_, [&range](const Key& key) {
    return key.is_counter && key.writes.size() < kIncrementsPerCounter && range.owns(key.name);
  });
  Key& key = found != keys_.end() && random_.chance(0.95) ? *found : add_key(0, range, "tally-");
  key.is_counter = true;
  const std::string amount = std::to_string(uint64_t{1} << (kBitsPerIncrement * key.writes.size()));
  key.writes.push_back(write(node, 0, {"incrby", key.name, amount}, draw_consistency()));
}

// Old keys have been copied when they are deleted, and new ones perhaps not.
void UniqueWriteWorkload::remove(const SimulatedNode& node) {
  const ShardKeys& range = draw_range();
  for (int tries = 0; tries < 10 && !keys_.empty(); ++tries) {
    const size_t age = random_.below(random_.chance(0.5) ? keys_.size() : std::min<size_t>(keys_.size(), 10));
    Key& key = keys_[keys_.size() - 1 - age];
    if (key.is_counter || key.deletion || key.database != 0 || !range.owns(key.name)) continue;
    key.deletion = write(node, 0, {"del", key.name}, draw_consistency());
    return;
  }
}

// Keys go to the database that is flushed next, and to the one that was flushed last.
void UniqueWriteWorkload::use_flushed_database(const SimulatedNode& node) {
  const Consistency strong{{Level::kStrong}};
  const auto next = static_cast<Database>(flushes_.size() + 1);
  const std::optional<cluster::SlotTransfer>& transfer = cluster_.map()->layout.transfer;
  if (transfer && transfer->merges && transfer->phase <= cluster::TransferPhase::kSettling &&
      next <= kFlushedDatabases && random_.chance(0.2) &&
      std::exchange(flushed_transfer_, transfer->id) != transfer->id)
    return flushes_.push_back(write(node, next, {"flushdb"}, strong));
  const bool is_flushed = next > kFlushedDatabases || (next > 1 && random_.chance(0.5));
  Key& key = add_key(is_flushed ? next - 1 : next, draw_range(), "flushed-");
  key.writes.push_back(write(node, key.database, {"set", key.name, "1"}, strong));
}

void UniqueWriteWorkload::read_old_key(const SimulatedNode& node) {
  const ShardKeys& range = draw_range();
  std::string key = old_keys_[random_.below(old_keys_.size())];
  for (int tries = 0; tries < 10 && !range.owns(key); ++tries) key = old_keys_[random_.below(old_keys_.size())];
  const auto on_reply = [this, key, &node](const SimulatedReply& reply) {
    if (reply.refused() || reply.uncertain()) return;
    ++coverage_.local_reads;
    if (reply.bytes == "$3\r\nold\r\n" || !violation_.empty()) return;
    violation_ = fmt::format("LOCAL GET {} (slot {}) through {} is answered by n{} with {}", key, slot_of(key),
                             node.name, reply.node + 1, reply.bytes);
  };
  submit(node, {.consistency = {{.level = Level::kLocal, .timeout_ms = 100}}, .commands = {{"get", key}}}, on_reply);
}

size_t UniqueWriteWorkload::write(const SimulatedNode& node, Database database, CommandWords words,
                                  Consistency consistency) {
  const size_t index = requests_.size();
  requests_.push_back({.begin = cluster_.now(),
                       .description = fmt::format("{} (slot {}, {}, through {} at {} ms)", describe_commands({words}),
                                                  words.size() > 1 ? slot_of(words[1]) : 0, consistency.to_string(),
                                                  node.name, cluster_.now() / consensus::kMillisecond)});
  const SlotGate& gate = node.process->executors()[0]->gate();
  coverage_.paused += gate.is_closed() && words.size() > 1 && gate.layout().transfer->slots.contains(slot_of(words[1]));
  const SimulatedRequest request{
      .consistency = std::move(consistency), .commands = {std::move(words)}, .database = database};
  submit(node, request,
         [this, index, &node, request](const SimulatedReply& reply) { note_reply(index, node, request, reply); });
  return index;
}

void UniqueWriteWorkload::note_reply(size_t index, const SimulatedNode& node, const SimulatedRequest& request,
                                     const SimulatedReply& reply) {
  const CommandWords& words = request.commands[0];
  Request& sent = requests_[index];
  if (reply.refused() || (words[0] == "del" && reply.bytes == ":0\r\n")) sent.fate = Request::Fate::kNoEffect;
  if (sent.fate == Request::Fate::kNoEffect || reply.uncertain()) return;
  if (reply.bytes.starts_with('-') && violation_.empty()) violation_ = sent.description + " is answered " + reply.bytes;
  sent.fate = Request::Fate::kDone;
  sent.end = cluster_.now();
  const Level level = request.consistency.level;
  ++(level == Level::kLocal ? coverage_.local : level == Level::kEventual ? coverage_.eventual : coverage_.strong);
  coverage_.deletes += words[0] == "del";
  coverage_.flushes += words[0] == "flushdb";
  const std::optional<cluster::SlotTransfer>& transfer = node.map->layout.transfer;
  coverage_.blind += level != Level::kStrong && reply.node == node.index && transfer &&
                     transfer->phase <= cluster::TransferPhase::kSettling &&
                     transfer->slots.contains(slot_of(words[1])) && node.member(transfer->source) == nullptr;
}

void UniqueWriteWorkload::submit(const SimulatedNode& node, SimulatedRequest request,
                                 const SimulatedProcess::OnReply& on_reply) {
  request.client = ++last_client_;
  request.is_last = true;
  ++unanswered_;
  cluster_.enter(node).submit(std::move(request), [this, on_reply](const SimulatedReply& reply) {
    --unanswered_;
    on_reply(reply);
  });
}

// Repeats the command after an error, because a leadership may be moving.
std::string UniqueWriteWorkload::call(Database database, const CommandWords& words) {
  const SimulatedRequest request{.client = kCheckingClient, .commands = {words}, .database = database};
  std::string reply;
  CHECK(cluster_.step_until([&] { return !(reply = cluster_.call(*cluster_.homes()[0], request)).starts_with('-'); }),
        reply);
  return reply;
}

// ---- checks

std::string UniqueWriteWorkload::check_counter(const Key& key, std::string_view value) const {
  uint64_t digits = value.empty() ? 0 : std::stoull(std::string(value));
  for (const size_t index : key.writes) {
    const Request& increment = requests_[index];
    const uint64_t times = digits % (uint64_t{1} << kBitsPerIncrement);
    digits >>= kBitsPerIncrement;
    if (times > 1) return "a write took effect twice: " + increment.description;
    if (times == 0 && increment.fate == Request::Fate::kDone) return "a write is lost: " + increment.description;
    if (times == 1 && increment.fate == Request::Fate::kNoEffect)
      return "a refused write took effect: " + increment.description;
  }
  return digits == 0 ? "" : "a counter is too large: " + key.name;
}

std::string UniqueWriteWorkload::check_key(const Key& key, bool exists) const {
  const Request& set = requests_[key.writes[0]];
  const bool is_flushed = key.database != 0 && key.database <= flushes_.size();
  const Request* const removal = is_flushed     ? &requests_[flushes_[key.database - 1]]
                                 : key.deletion ? &requests_[*key.deletion]
                                                : nullptr;
  if (exists && set.fate == Request::Fate::kNoEffect) return "a refused write took effect: " + set.description;
  const bool may_be_removed =
      removal != nullptr && removal->fate != Request::Fate::kNoEffect && removal->end >= set.begin;
  if (!exists && set.fate == Request::Fate::kDone && !may_be_removed) return "a write is lost: " + set.description;
  // DEL has replied that it found the key, while FLUSHDB does not tell.
  const bool is_removed =
      may_be_removed && removal->fate == Request::Fate::kDone && (!is_flushed || set.end < removal->begin);
  return exists && is_removed ? "a deleted key has returned: " + set.description + ", " + removal->description : "";
}

std::string UniqueWriteWorkload::check() {
  for (Database database = 0; database <= kFlushedDatabases; ++database) {
    std::vector<const Key*> keys;
    CommandWords read{"mget"};
    for (const Key& key : keys_) {
      if (key.database == database) read.push_back(keys.emplace_back(&key)->name);
    }
    if (keys.empty()) continue;
    const std::string reply = call(database, read);
    const std::vector<resp::Reply> values = resp::array_items(resp::first_reply(reply));
    for (size_t i = 0; i < keys.size(); ++i) {
      const bool exists = values.at(i).bytes != "$-1\r\n";
      std::string wrong =
          keys[i]->is_counter ? check_counter(*keys[i], exists ? values[i].text : "") : check_key(*keys[i], exists);
      if (!wrong.empty()) return wrong;
    }
  }
  return violation_;
}

}  // namespace capstan
