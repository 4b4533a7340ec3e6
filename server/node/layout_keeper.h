// Changes the layout of the shards, and collects the workers' reports on a split or merge. In a cluster the layout is
// part of the map, so this passes both on to the MapAgent. A single node stores it in `shards/layout`, and drives its
// transfers here. Belongs to worker 0.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "cluster/map/cluster_map.h"
#include "server/config/settings.h"

namespace capstan {

class AutoSplitter;
class LoadMonitor;
class Node;

// The layout with which the node starts: that of its map, of its file, or of the directive `shards`.
Result<cluster::ShardLayout> load_layout(const Settings& settings);

class LayoutKeeper {
 public:
  // It may run again if another change comes first.
  using Edit = std::function<Result<>(cluster::ShardLayout&)>;
  // The message of an error is ready to be replied.
  using Done = std::function<void(const Result<>&)>;

  LayoutKeeper(Node& node, cluster::ShardLayout layout);
  ~LayoutKeeper();

  const cluster::ShardLayout& layout() const;
  // A change that begins a split or merge is refused if disk space is short.
  void change(const Edit& edit, int64_t timeout_ms, const Done& done);
  LoadMonitor& loads() { return *loads_; }
  // About ten times a second: follows the sizes and the number of the shards.
  void watch_shards(int64_t now_ms);

  // Since this node learnt of the running split or merge.
  int64_t transfer_age_ms() const { return transfer_age_ms_; }
  void set_report(unsigned worker, const cluster::TransferReport& report);
  const cluster::TransferReport& report() const { return report_; }
  // On a single node, once per loop iteration. Returns false if no step can have been sent.
  bool tick() {
    if (!has_work_) [[likely]]
      return false;
    drive();
    return true;
  }

 private:
  Result<> apply(const Edit& edit, cluster::ShardLayout& layout, const cluster::ClusterMap* map) const;
  void drive();
  Result<> store(cluster::ShardLayout next, const Done& done);

  Node& node_;
  cluster::ShardLayout layout_;  // of a single node
  bool has_work_;
  int64_t retry_ms_ = 0;
  uint64_t timed_transfer_ = 0;
  int64_t transfer_began_ms_ = 0;
  int64_t transfer_age_ms_ = 0;
  std::vector<cluster::TransferReport> reports_;  // by worker
  cluster::TransferReport report_;
  const std::unique_ptr<LoadMonitor> loads_;
  const std::unique_ptr<AutoSplitter> splitter_;
  size_t open_shards_;  // for which descriptors are reserved
};

}  // namespace capstan
