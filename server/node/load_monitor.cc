#include "server/node/load_monitor.h"

#include <algorithm>
#include <utility>

#include "base/wall_clock_control.h"
#include "server/execution/executor.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/replication/peer_message.h"
#include "server/shard/store_maintenance.h"

namespace capstan {
namespace {

constexpr int64_t kLoadLifetimeMs = 5000;

LoadSamples sample_replicas(Worker& worker) {
  const std::optional<cluster::SlotTransfer>& transfer = worker.executor().gate().layout().transfer;
  LoadSamples samples;
  for (const auto& shard : worker.executor().shards()) {
    const SlotRange slots = worker.slot_table().slots_of(shard->id());
    if (slots.size() == 0 || (shard->clustered() && !shard->replica().is_complete())) continue;
    ShardLoad load{.commands = shard->stats().commands, .spanning_commands = shard->stats().spanning_commands};
    for (Database database = 0; database < kUserDatabases; ++database)
      load.keys += shard->keyspace().slots().keys(database, slots.first, slots.end);
    if (load.keys != 0) load.bytes = shard->maintenance().estimate_key_bytes();
    const bool shrinks = (transfer && transfer->involves(shard->id())) || shard->maintenance().is_compacting() ||
                         shard->maintenance().awaits_turn();
    samples[shard->id()] = {slots, load, shard->replica().leads(), shrinks};
  }
  return samples;
}

void compact_next_shard(Worker& worker) {
  StoreMaintenance* next = nullptr;
  for (const auto& shard : worker.executor().shards()) {
    if (shard->maintenance().is_compacting()) return;
    if (next == nullptr && shard->maintenance().awaits_turn()) next = &shard->maintenance();
  }
  if (next != nullptr) next->take_turn();
}

// By node number.
std::vector<bool> load_receivers(Node& node) {
  return node.peers() != nullptr ? node.peer_states().connections() : std::vector<bool>();
}

}  // namespace

void NodeLoad::encode(Encoder& out) const {
  out.varint(free_disk_bytes);
  out.signed_varint(wall_time_ms);
  out.varint(replicas.size());
  for (const auto& [id, sample] : replicas) {
    for (const uint16_t number : {static_cast<uint16_t>(id), sample.slots.first, sample.slots.end}) out.u16(number);
    const ShardLoad& load = sample.load;
    for (const uint64_t number : {load.keys, load.bytes, load.commands, load.spanning_commands}) out.varint(number);
    out.u8(sample.leads);
    out.u8(sample.shrinks);
  }
}

NodeLoad NodeLoad::decode(Decoder& in) {
  NodeLoad node{in.varint(), std::max<int64_t>(in.signed_varint(), 0)};
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
    const ShardId id = in.u16();
    node.replicas[id] = {
        {in.u16(), in.u16()}, {in.varint(), in.varint(), in.varint(), in.varint()}, in.u8() != 0, in.u8() != 0};
  }
  return node;
}

// New slots and new links do not wait for the interval.
void LoadMonitor::tick(int64_t now_ms) {
  constexpr int64_t kIntervalMs = 1000;
  const SlotTable::Epoch epoch = node_.slot_table().epoch();
  if (!is_sampling_ &&
      (now_ms - sampled_ms_ >= kIntervalMs || epoch != table_epoch_ || load_receivers(node_) != receivers_)) {
    table_epoch_ = epoch;
    sample();
  }
  if (!std::exchange(changed_, false)) return;
  std::erase_if(reports_, [now_ms](const auto& each) { return now_ms - each.second.received_ms > kLoadLifetimeMs; });
  combine();
}

// False while an earlier node has yet to compact a shard that this one has too. A silent node's report expires.
bool LoadMonitor::may_compact() const {
  const Settings& settings = node_.worker(0).settings();
  const auto is_busy = [this](const auto& each) { return each.second.shrinks && totals_.contains(each.first); };
  return !settings.cluster ||
         std::none_of(reports_.begin(), reports_.lower_bound(settings.cluster->me),
                      [&](const auto& report) { return std::ranges::any_of(report.second.load.replicas, is_busy); });
}

void LoadMonitor::sample() {
  is_sampling_ = true;
  auto by_worker = std::make_shared<std::vector<LoadSamples>>(node_.workers());
  node_.worker(0).on_every_worker(
      [by_worker, compacts = may_compact()](Worker& worker) {
        if (compacts) compact_next_shard(worker);
        (*by_worker)[worker.index()] = sample_replicas(worker);
      },
      [this, by_worker](Worker&) { take_samples(*by_worker); });
}

void LoadMonitor::take_samples(const std::vector<LoadSamples>& by_worker) {
  const Settings& settings = node_.worker(0).settings();
  const int64_t now_ms = monotonic_ms();
  const auto elapsed_ms = static_cast<uint64_t>(std::max<int64_t>(now_ms - std::exchange(sampled_ms_, now_ms), 1));
  const auto per_second = [elapsed_ms](uint64_t count) { return (count * 1000 + elapsed_ms / 2) / elapsed_ms; };
  NodeLoad own{lmdb_store::free_disk_bytes(settings.directory), system_wall_ms()};
  for (const LoadSamples& samples : by_worker) own.replicas.insert(samples.begin(), samples.end());
  const LoadSamples before = std::exchange(totals_, own.replicas);
  for (auto& [id, sample] : own.replicas) {
    const ShardLoad earlier = before.contains(id) ? before.at(id).load : sample.load;
    sample.load.commands = per_second(sample.load.commands - earlier.commands);
    sample.load.spanning_commands = per_second(sample.load.spanning_commands - earlier.spanning_commands);
  }
  send(own);
  reports_[settings.cluster ? settings.cluster->me : ""] = {std::move(own), now_ms};
  is_sampling_ = false;
  changed_ = true;
  combine();
}

void LoadMonitor::send(const NodeLoad& load) {
  receivers_ = load_receivers(node_);
  if (receivers_.empty()) return;
  resp::OutputBuffer out;
  send_fields(&out, kLoadMessage, "1", load);
  for (unsigned node = 0; node < receivers_.size(); ++node) node_.peers()->send(node, out.view());
}

Result<> LoadMonitor::receive(const std::string& node, std::span<const std::string_view> words) {
  WordReader in(words.subspan(2));
  auto load = in.value<NodeLoad>();
  if (!in.ok()) return Error{ErrorCode::kInvalid, "a malformed load message"};
  const int64_t lead_ms = load.wall_time_ms - system_wall_ms();
  reports_[node] = {std::move(load), monotonic_ms(), lead_ms};
  changed_ = true;
  return {};
}

// A sample from before a split or merge would count the moved keys twice, or not at all.
void LoadMonitor::combine() {
  LoadSamples shards;
  for (const auto& [node, report] : reports_) {
    for (const auto& [id, sample] : report.load.replicas) {
      if (sample.slots != node_.slot_table().slots_of(id)) continue;
      const auto [entry, is_first] = shards.emplace(id, sample);
      if (is_first) continue;
      LoadSample& all = entry->second;
      const ShardLoad others = all.load;
      if (std::pair(sample.leads, sample.load.keys) > std::pair(all.leads, all.load.keys)) all = sample;
      all.load.commands = others.commands + sample.load.commands;
      all.load.spanning_commands = others.spanning_commands + sample.load.spanning_commands;
    }
  }
  const std::lock_guard lock(mutex_);
  shards_.swap(shards);
}

std::optional<LoadSample> LoadMonitor::find(ShardId shard, SlotRange slots) const {
  const std::lock_guard lock(mutex_);
  const auto found = shards_.find(shard);
  return found != shards_.end() && found->second.slots == slots ? std::optional(found->second) : std::nullopt;
}

uint64_t LoadMonitor::commands() const {
  uint64_t sum = 0;
  for (const auto& [id, sample] : shards_) sum += sample.load.commands + sample.load.spanning_commands;
  return sum;
}

std::optional<uint64_t> LoadMonitor::free_disk_bytes(const std::string& node) const {
  return reports_.contains(node) ? std::optional(reports_.at(node).load.free_disk_bytes) : std::nullopt;
}

std::map<std::string, int64_t> LoadMonitor::clock_leads() const {
  std::map<std::string, int64_t> leads;
  for (const auto& [node, report] : reports_) leads[node] = report.clock_lead_ms;
  return leads;
}

}  // namespace capstan
