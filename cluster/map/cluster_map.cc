#include "cluster/map/cluster_map.h"

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "base/hash.h"

namespace capstan::cluster {
namespace {

// Format 1 gives each shard's slots, which are equal ranges. Format 2 has the layout instead, and is written only
// once that has changed.
constexpr uint8_t kMapFormat = 1;
constexpr uint8_t kLayoutMapFormat = 2;

uint32_t voter_count(const ReplicaSet& replicas) {
  return static_cast<uint32_t>(
      std::count_if(replicas.begin(), replicas.end(), [](const PlacedReplica& replica) { return replica.voter; }));
}

void encode_node(const MapNode& node, Encoder& out) {
  out.bytes(node.name);
  out.bytes(node.host);
  out.u16(node.port);
  out.u16(node.cluster_port);
  out.bytes(node.zone);
  out.varint(node.id);
  out.varint(node.joined);
  out.u8(node.leaving);
}

MapNode decode_node(Decoder& in, const ClusterMap& map) {
  MapNode node;
  node.name = in.bytes();
  node.host = in.bytes();
  node.port = in.u16();
  node.cluster_port = in.u16();
  node.zone = in.bytes();
  node.id = in.varint();
  node.joined = in.varint();
  node.leaving = in.u8() != 0;
  if (!is_name(node.name) || map.find(node.name) != nullptr || map.nodes.size() == kMaxNodes) in.fail();
  return node;
}

void encode_shard(const ShardPlacement& shard, Encoder& out) {
  out.u64(shard.log.value);
  out.bytes(shard.first_voters.encode());
  for (const ReplicaSet* const set : {&shard.replicas, &shard.next, &shard.target}) {
    out.varint(set->size());
    for (const PlacedReplica& replica : *set) {
      out.bytes(replica.node);
      out.u8(replica.voter);
      out.varint(replica.created);
    }
  }
  out.u8(shard.pinned);
  out.u8(static_cast<uint8_t>(shard.phase));
  out.varint(shard.phase_epoch);
}

ShardPlacement decode_shard(Decoder& in, const ClusterMap& map) {
  ShardPlacement shard{.log = LogId{in.u64()}};
  const Result<consensus::Configuration> first_voters = consensus::Configuration::decode(in.bytes());
  if (first_voters) shard.first_voters = *first_voters;
  for (ReplicaSet* const set : {&shard.replicas, &shard.next, &shard.target}) {
    for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
      PlacedReplica replica{std::string(in.bytes()), in.u8() != 0, in.varint()};
      if (map.find(replica.node) == nullptr || replica_on(*set, replica.node) != nullptr) in.fail();
      set->push_back(std::move(replica));
    }
  }
  shard.pinned = in.u8() != 0;
  shard.phase = static_cast<MovePhase>(in.u8());
  shard.phase_epoch = in.varint();
  const bool has_voters = voter_count(shard.replicas) > 0 && voter_count(shard.target) > 0 &&
                          (shard.phase == MovePhase::kNone ? shard.next.empty() : voter_count(shard.next) > 0);
  if (!first_voters || !has_voters || !shard.log.agreed() || shard.phase > MovePhase::kForced) in.fail();
  return shard;
}

void encode_shards(const ClusterMap& map, Encoder& out) {
  map.layout.is_initial() ? out.varint(map.shards.size()) : map.layout.encode(out);
  for (const auto& [id, shard] : map.shards) {
    if (map.layout.is_initial()) {
      out.u16(map.layout.shards.at(id).slots.first);
      out.u16(map.layout.shards.at(id).slots.last());
    }
    encode_shard(shard, out);
  }
}

void decode_shards(Decoder& in, uint8_t format, ClusterMap& map) {
  if (format == kLayoutMapFormat) {
    map.layout = ShardLayout::decode(in);
  } else if (const uint64_t count = in.varint(); count >= 1 && count <= kSlots) {
    map.layout = ShardLayout::even(static_cast<uint32_t>(count));
  } else {
    in.fail();
  }
  for (const auto& [id, entry] : map.layout.shards) {
    if (format == kMapFormat && (in.u16() != entry.slots.first || in.u16() != entry.slots.last())) in.fail();
    if (in.ok()) map.shards[id] = decode_shard(in, map);
  }
}

}  // namespace

consensus::PeerId PlacedReplica::peer_id(consensus::PeerId disk) const {
  if (created == kFirstEpoch || disk == consensus::kNoPeer) return disk;
  return std::max<uint64_t>(hash64(std::to_string(disk) + ' ' + std::to_string(created)), 1);
}

const PlacedReplica* replica_on(const ReplicaSet& replicas, std::string_view node) {
  const auto found =
      std::find_if(replicas.begin(), replicas.end(), [&](const auto& each) { return each.node == node; });
  return found == replicas.end() ? nullptr : &*found;
}

std::vector<std::string> nodes_of(const ReplicaSet& replicas) {
  std::vector<std::string> nodes;
  for (const PlacedReplica& replica : replicas) nodes.push_back(replica.node);
  return nodes;
}

bool ShardPlacement::at_target() const {
  const auto same = [](const PlacedReplica& a, const PlacedReplica& b) {
    return a.node == b.node && a.voter == b.voter;
  };
  return phase == MovePhase::kNone &&
         std::is_permutation(replicas.begin(), replicas.end(), target.begin(), target.end(), same);
}

const PlacedReplica* ShardPlacement::find(std::string_view node) const {
  const PlacedReplica* const current = replica_on(replicas, node);
  return current != nullptr ? current : replica_on(next, node);
}

std::vector<std::string> ShardPlacement::participants() const {
  std::vector<std::string> nodes = nodes_of(replicas);
  for (const PlacedReplica& replica : next) {
    if (replica_on(replicas, replica.node) == nullptr) nodes.push_back(replica.node);
  }
  return nodes;
}

// A coordinator alone is a quorum of one, so it must be in both sets.
std::vector<std::string> ShardPlacement::coordinators() const {
  std::vector<std::string> nodes = nodes_of(replicas);
  if (has_joint_quorums()) std::erase_if(nodes, [this](const auto& node) { return replica_on(next, node) == nullptr; });
  return nodes;
}

bool ShardPlacement::expects_data_on(std::string_view node) const {
  const PlacedReplica* const replica = find(node);
  if (replica == nullptr || replica->created == phase_epoch) return false;
  return phase != MovePhase::kCopying || replica_on(replicas, node) != nullptr;
}

uint32_t ShardPlacement::commit_quorum() const {
  return std::min(voter_count(replicas), voter_count(next.empty() ? replicas : next)) / 2 + 1;
}

const MapNode* ClusterMap::find(std::string_view name) const {
  const auto found = std::find_if(nodes.begin(), nodes.end(), [&](const MapNode& node) { return node.name == name; });
  return found == nodes.end() ? nullptr : &*found;
}

MapNode* ClusterMap::find(std::string_view name) { return const_cast<MapNode*>(std::as_const(*this).find(name)); }

bool ClusterMap::has_work() const {
  return std::any_of(nodes.begin(), nodes.end(), [](const MapNode& node) { return node.leaving; }) ||
         !std::all_of(shards.begin(), shards.end(), [](const auto& each) { return each.second.at_target(); });
}

std::string ClusterMap::encode() const {
  std::string bytes;
  Encoder out(bytes);
  out.u8(layout.is_initial() ? kMapFormat : kLayoutMapFormat);
  out.u64(cluster_id);
  out.bytes(cluster_name);
  out.varint(epoch);
  out.varint(next_node_id);
  out.varint(nodes.size());
  for (const MapNode& node : nodes) encode_node(node, out);
  encode_shards(*this, out);
  out.varint(settings.size());
  for (const auto& [name, setting] : settings) {
    out.bytes(name);
    out.bytes(setting.value);
    out.varint(setting.changed);
  }
  out.varint(recent_requests.size());
  for (const uint64_t request : recent_requests) out.u64(request);
  out.u64(hash64(bytes));
  return bytes;
}

Result<ClusterMap> ClusterMap::decode(std::string_view bytes) {
  const std::string_view body = bytes.substr(0, bytes.size() - std::min(bytes.size(), sizeof(uint64_t)));
  if (Decoder(bytes.substr(body.size())).u64() != hash64(body))
    return Error{ErrorCode::kCorrupt, "the cluster map fails its checksum"};
  Decoder in(body);
  const uint8_t format = in.u8();
  if (format != kMapFormat && format != kLayoutMapFormat)
    return Error{ErrorCode::kCorrupt, "the cluster map needs a newer capstan-server"};
  ClusterMap map{in.u64(), std::string(in.bytes()), in.varint(), in.varint()};
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) map.nodes.push_back(decode_node(in, map));
  decode_shards(in, format, map);
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
    const std::string name(in.bytes());
    map.settings[name] = {std::string(in.bytes()), in.varint()};
  }
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) map.recent_requests.push_back(in.u64());
  if (!in.done()) return Error{ErrorCode::kCorrupt, "the cluster map is malformed"};
  return map;
}

void update_node_list(Nodes& list, const ClusterMap& map, const Nodes& configured) {
  list.map_epoch = map.epoch;
  list.replicas = static_cast<uint32_t>(map.shards.at(0).target.size());
  for (Node& node : list.all) node.removed = node.name != list.me;
  for (const MapNode& member : map.nodes) {
    const Node* const listed = member.joined == kFirstEpoch ? configured.find(member.name) : nullptr;
    if (member.name == list.me || (listed == nullptr && member.host.empty())) continue;
    const auto known =
        std::find_if(list.all.begin(), list.all.end(), [&](const Node& node) { return node.name == member.name; });
    Node& entry = known != list.all.end() ? *known : list.all.emplace_back();
    entry = listed != nullptr ? *listed : static_cast<const Node&>(member);
    if (map.epoch > kFirstEpoch) entry.zone = member.zone;
  }
}

}  // namespace capstan::cluster
