#include "server/node/membership/survivor_report.h"

#include <algorithm>

#include "cluster/net/words.h"
#include "server/execution/executor.h"
#include "server/node/membership/membership.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"

namespace capstan {

// A replica in a state transfer may count records of other writers that it cannot pass on.
ReplicaPosition ReplicaPosition::of(Shard& shard) {
  if (!shard.replica().exists()) return {};
  const consensus::Group& raft = shard.replica().raft();
  ReplicaPosition position{!shard.replica().in_state_transfer(), !shard.keyspace().damage().damaged(),
                           raft.log().last_term(), raft.log().last(), raft.commit()};
  if (position.is_usable) {
    // A plain copy would share the table of retired writers with the shard's worker.
    for (const Dot& end : shard.clocks().held_writes()) position.weak_writes.set(end.log, end.number);
  } else if (const std::optional<Dot> own = shard.clocks().unsettled_own_write()) {
    position.weak_writes = {*own};
  }
  return position;
}

void SurvivorReport::encode(Encoder& out) const {
  out.bytes(node);
  out.varint(epoch);
  out.u8(is_forcing);
  out.varint(connected.size());
  for (const std::string& name : connected) out.bytes(name);
  for (const auto& [id, position] : positions) {
    out.u16(static_cast<uint16_t>(id));
    out.u8(position.is_usable);
    out.u8(position.is_intact);
    for (const uint64_t number : {position.last_term, position.last, position.commit}) out.varint(number);
    position.weak_writes.encode(out);
  }
}

SurvivorReport SurvivorReport::decode(Decoder& in) {
  SurvivorReport report{std::string(in.bytes()), in.varint(), in.u8() != 0};
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) report.connected.emplace_back(in.bytes());
  while (in.ok() && !in.done()) {
    const ShardId id = in.u16();
    report.positions[id] = {in.u8() != 0, in.u8() != 0, in.varint(), in.varint(), in.varint(), Clock::decode(in)};
  }
  return report;
}

std::vector<std::string> SurvivorReporter::answer(std::span<const std::string_view> request) {
  const cluster::MapSnapshot& map = node_.peers()->membership().agent().map();
  WordReader in(request.subspan(1));
  if (!map || in.next() != "1" || in.number<uint64_t>() != map->cluster_id) return {};
  const auto pause_in = in.number<cluster::Epoch>();
  if (!in.ok()) return {};
  return {to_bytes(report(pause_in))};
}

SurvivorReport SurvivorReporter::report(cluster::Epoch pause_in) {
  Membership& membership = node_.peers()->membership();
  const cluster::ClusterMap& map = *membership.agent().map();
  SurvivorReport own{node_.peers()->nodes().me, map.epoch, membership.is_forcing()};
  for (const cluster::MapNode& member : map.nodes) {
    if (node_.peers()->links().connected(member.name)) own.connected.push_back(member.name);
  }
  if (pause_in != map.epoch) return own;
  if (std::exchange(paused_in_, pause_in) != pause_in) positions_.clear();
  resume_ms_ = monotonic_ms() + kPauseMs;
  own.positions = positions_;
  return own;
}

void SurvivorReporter::tick() {
  if (paused_in_ == 0 || monotonic_ms() < next_visit_ms_ || node_.shutting_down()) return;
  if (monotonic_ms() >= resume_ms_ || paused_in_ != node_.peers()->membership().agent().map()->epoch) paused_in_ = 0;
  next_visit_ms_ = INT64_MAX;
  visit_replicas();
}

void SurvivorReporter::visit_replicas() {
  const auto parts = std::make_shared<std::vector<ReplicaPositions>>(node_.workers());
  const auto visit = [parts, epoch = paused_in_, disk = disk_](Worker& worker) {
    const cluster::ClusterMap* const map = worker.executor().shards().placement();
    const std::string& me = worker.settings().cluster->me;
    for (const auto& shard : worker.executor().shards()) {
      if (map == nullptr || !map->shards.contains(shard->id())) continue;
      const cluster::ShardPlacement& placed = map->shards.at(shard->id());
      const bool exists = placed.find(me) != nullptr && shard->founded_as() == placed.find(me)->peer_id(disk);
      shard->set_coordinates(map->epoch != epoch && exists && std::ranges::contains(placed.coordinators(), me));
      if (map->epoch == epoch)
        (*parts)[worker.index()][shard->id()] = exists ? ReplicaPosition::of(*shard) : ReplicaPosition();
    }
    // Other nodes will delete their copies of the reported writes.
    CHECK(worker.journal().write().ok() && worker.journal().sync().ok(), "the journal can be written");
  };
  node_.worker(0).on_every_worker(visit, [this, parts, epoch = paused_in_](Worker&) {
    constexpr int64_t kVisitIntervalMs = 50;
    next_visit_ms_ = monotonic_ms() + kVisitIntervalMs;
    positions_.clear();
    if (epoch != paused_in_) return;
    for (ReplicaPositions& part : *parts) positions_.merge(part);
  });
}

}  // namespace capstan
