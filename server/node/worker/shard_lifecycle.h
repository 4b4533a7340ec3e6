// Opens and closes the shards of one worker: at start-up, at shutdown, and whenever the layout gains or loses one.
//
// In a cluster every shard of the layout is open on every node. Whether it has a replica here is up to the cluster map
// (server/execution/local_replica.h). Belongs to the worker.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "server/client/client_host.h"
#include "server/node/node_environment.h"
#include "server/process/data_directory.h"

namespace capstan {

// What the shards of all workers share. The references outlive them.
struct ShardResources {
  DataDirectory& directory;
  lmdb_store::ReadPool& read_pool;
  lmdb_store::FlushThread& flush_thread;
  std::shared_ptr<MemoryBudget> memory;
  NodeEnvironment& environment;
};

class ShardLifecycle {
 public:
  using SendRaft = std::function<void(ShardId, const consensus::Message&)>;

  ShardLifecycle(ClientHost& host, ShardResources resources, lmdb_store::Completions& completions, SendRaft send_raft)
      : host_(host), resources_(std::move(resources)), completions_(completions), send_raft_(std::move(send_raft)) {}

  // Opens or creates a shard of the layout, and hands it to the executor. Before start(), the shard waits for the
  // replay of the journals. Afterwards it serves at once.
  Result<> open(ShardId id);
  // Call it after the replay. The journal outlives the shards; see Shard::start().
  Result<> start(lmdb_store::Journal& journal, bool tail_cut);

  // Routes by the layout from now on. After start(), it also opens this worker's new shards, and begins to close those
  // that the layout has dropped. Such a shard refuses new commands and finishes the others. Then its files are deleted.
  void adopt_layout(const cluster::LayoutSnapshot& layout);
  // Once per loop iteration: goes on closing shards, and retries what has failed.
  void turn() {
    if (has_work_) [[unlikely]]
      follow_layout();
  }
  // At shutdown. The executor keeps the shards, because other threads may still use their stores.
  void close_all(bool flush);

  // The settings also hold for shards that open later.
  void adopt_settings();

 private:
  Shard::Options options_of(ShardId id) const;
  Result<std::unique_ptr<Shard>> open_store(ShardId id);
  Result<> add_running(std::unique_ptr<Shard> shard);
  void follow_layout();
  bool is_ready_to_close(Shard& shard);
  Result<> close(Shard& shard, bool flush, int64_t deadline_ms = INT64_MAX);
  // Returns nullptr if the executor does not have the shard.
  std::unique_ptr<Shard> remove(ShardId id);
  void delete_shard(Shard& shard);
  void retry_later(ShardId id, std::string_view action, const Error& error);

  ClientHost& host_;
  const ShardResources resources_;
  lmdb_store::Completions& completions_;
  const SendRaft send_raft_;
  lmdb_store::Journal* journal_ = nullptr;  // set by start()
  std::set<ShardId> closing_;
  bool has_work_ = false;
  int64_t retry_at_ms_ = 0;
};

}  // namespace capstan
