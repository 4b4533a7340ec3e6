// Knows the size and load of every shard, and the free disk space of every node. About once a second it samples this
// node's replicas, and sends the result to the other nodes:
//
//   load 1 <NodeLoad>
//
// The reports also let nodes compact in turn, in the order of their names. Belongs to worker 0.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "cluster/map/slot_table.h"
#include "server/replication/shard_status.h"

namespace capstan {

class Node;

inline constexpr std::string_view kLoadMessage = "load";

struct LoadSample {
  SlotRange slots;  // that the figures cover
  ShardLoad load;
  bool leads = false;
  bool shrinks = false;  // a transfer or a compaction has yet to remove keys, so the bytes may be too many
};
using LoadSamples = std::map<ShardId, LoadSample>;

struct NodeLoad {
  uint64_t free_disk_bytes = 0;
  int64_t wall_time_ms = 0;
  LoadSamples replicas;

  void encode(Encoder& out) const;
  static NodeLoad decode(Decoder& in);
};

class LoadMonitor {
 public:
  explicit LoadMonitor(Node& node) : node_(node) {}

  // About ten times a second.
  void tick(int64_t now_ms);
  Result<> receive(const std::string& node, std::span<const std::string_view> words);

  // The size is the leader's, or else the largest replica's, and the commands are those of all replicas. Returns
  // nullopt if no replica has reported on the shard with these slots. Any thread.
  std::optional<LoadSample> find(ShardId shard, SlotRange slots) const;
  // Per second, in all shards.
  uint64_t commands() const;
  // Returns nullopt if the node has not reported lately. A single node's name is empty.
  std::optional<uint64_t> free_disk_bytes(const std::string& node) const;
  // By node: how far its clock was ahead of this one when its last report arrived. Delays only lower the figure.
  std::map<std::string, int64_t> clock_leads() const;

 private:
  struct Report {
    NodeLoad load;
    int64_t received_ms = 0;
    int64_t clock_lead_ms = 0;
  };

  bool may_compact() const;
  void sample();
  void take_samples(const std::vector<LoadSamples>& by_worker);
  void send(const NodeLoad& load);
  void combine();

  Node& node_;
  std::map<std::string, Report> reports_;  // by node
  bool changed_ = false;                   // since combine()
  // Of the last sample.
  bool is_sampling_ = false;
  int64_t sampled_ms_ = 0;
  LoadSamples totals_;  // with the commands since the start instead of per second
  SlotTable::Epoch table_epoch_ = 0;
  std::vector<bool> receivers_;

  mutable std::mutex mutex_;  // guards shards_
  LoadSamples shards_;
};

}  // namespace capstan
