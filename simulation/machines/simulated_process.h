// One run of a server, from its start to its crash: the production Node, with its workers and their journals, and its
// clients' connections. It has no threads. The caller decides when a worker or a background job runs, and sets the
// clocks and the platform before each call.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <vector>

#include "server/execution/executor.h"
#include "server/execution/transactions/transaction_manager.h"
#include "server/node/membership/membership.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/testing/shard_probe.h"
#include "server/testing/simulated_disk.h"
#include "simulation/machines/simulated_connection.h"
#include "simulation/machines/simulated_links.h"

namespace capstan {

// Node "n1" has the index 0.
inline unsigned simulated_index(std::string_view name) {
  return static_cast<unsigned>(std::stoul(std::string(name.substr(1))) - 1);
}

class SimulatedProcess final : private NodeEnvironment, private NodeObserver, private RequestObserver {
 public:
  using OnReply = SimulatedConnection::OnReply;
  // Changes a request, or the node, behind the back of the checks: a deliberate bug that they have to find.
  using Mutation = std::function<void(SimulatedRequest&, Node&)>;
  struct Hooks {
    SimulatedLinks::Send send;
    // As in RequestObserver.
    std::function<void(Shard&, uint64_t client, std::string_view reply)> evaluated;
    std::function<void(ShardId, uint64_t client)> blocked;
    std::function<void(uint64_t client)> failed;        // a connection has an error for its client
    std::function<void(Shard&, const Record&)> joined;  // of any log
    std::function<void(Shard::Options&)> tune;
    Mutation mutation;  // usually empty
    ProtocolVersion protocol = kNewestProtocol;
    bool may_sync_on_workers = true;  // such a sync takes no time
  };

  // Recovers from the disk, which outlives the process. `has_transactions`: see SimulatedCluster::Options.
  SimulatedProcess(SimulatedDisk& disk, Settings settings, bool has_transactions, Hooks hooks);
  // A crash. Unanswered requests get UNCERTAIN.
  ~SimulatedProcess() override;

  Node& node() { return *node_; }
  // These two need a cluster.
  SimulatedLinks& links() { return *links_; }
  MapAgent& map_agent() { return node_->peers()->membership().agent(); }
  // Returns nullptr if the shard is not open.
  Shard* find_shard(ShardId id);
  Shard& shard(ShardId id = 0) { return *find_shard(id); }
  std::vector<Shard*> shards();
  const std::vector<Executor*>& executors() { return executors_; }
  // The journal entries of the shard that the start has replayed, at the first call.
  uint64_t take_replayed(ShardId id) { return std::exchange(replayed_[id], 0); }
  // Whether the last loop iteration was that of the shard's worker.
  bool has_just_run(ShardId id) const { return node_->owner(id).index() == last_worker_; }
  bool has_waiting_tasks() const;
  void for_each_attempt(absl::FunctionRef<void(const TransactionAttempt&)> visit);

  // --- clients; a new connection goes to a random worker
  void submit(SimulatedRequest request, OnReply on_reply);
  void listen(uint64_t client, OnReply on_message) { connections_.at(client).listen(std::move(on_message)); }
  // Does nothing if there is no such connection.
  void disconnect(uint64_t client);
  size_t unanswered() const;

  // --- scheduling
  void wake(unsigned worker) { loops_[worker].wake_at = 0; }
  void wake_all();
  // Lets the threads for syncs, flushes and reads finish a job, by chance.
  // The requested syncs end together, `sync_time` after the last request and at most twice that after the first.
  void run_background_jobs(bool slow_disk, consensus::Time sync_time, double flush_chance);
  // Returns false if the worker sleeps. Otherwise end_turn() must follow, or the crash.
  bool begin_turn(unsigned index);
  void end_turn(unsigned index);

 private:
  struct Loop {
    consensus::Time wake_at = 0;
    consensus::Time next_tick = 0;
    uint64_t output_bytes = 0;
    bool has_ticked = false;
  };

  std::unique_ptr<cluster::PeerLinks> make_links(const cluster::Nodes& nodes, cluster::LinksOptions options,
                                                 cluster::PeerLinks::Callbacks callbacks, uint64_t seed) override;
  std::unique_ptr<lmdb_store::ReadPool> make_read_pool(lmdb_store::DiskPacer& pacer, unsigned threads) override;
  std::unique_ptr<lmdb_store::FlushThread> make_flush_thread() override;
  ProtocolVersion supported_protocol() const override { return hooks_.protocol; }
  bool is_real_machine() const override { return false; }
  void tune(lmdb_store::JournalOptions& options) override;
  void tune(Shard::Options& options) override { hooks_.tune(options); }
  void shard_opened(Shard& opened) override;
  void entry_replayed(ShardId id) override { ++replayed_[id]; }

  // There are no health checks.
  void tick() override {}
  Result<> receive(const std::string&, std::span<const std::string_view>) override { return {}; }

  void evaluated(ShardId id, uint64_t client, std::string_view reply) override;
  void forwarded(ShardId id, uint64_t client, unsigned to) override;
  void blocked(ShardId id, uint64_t client) override { hooks_.blocked(id, client); }
  void delivered(const ReplyAddress& to, std::string_view reply) override;

  SimulatedConnection& connection_for(const SimulatedRequest& request);
  SimulatedReply blank_reply(const SimulatedRequest& request);
  SimulatedReply* next_reply(uint64_t client);
  void note_evaluator(ShardId id, uint64_t client, unsigned evaluator);

  SimulatedDisk& disk_;
  const unsigned index_;
  const bool has_transactions_;
  const Hooks hooks_;
  Random random_;
  std::vector<Loop> loops_;                      // by worker
  std::deque<AppliedRecordHook> applied_hooks_;  // one per shard
  std::vector<std::function<void()>> syncs_;     // requested
  consensus::Time first_sync_request_ = 0;
  consensus::Time last_sync_request_ = 0;
  unsigned journals_ = 0;
  unsigned last_worker_ = 0;
  std::map<ShardId, uint64_t> replayed_;
  // The node owns these.
  SimulatedLinks* links_ = nullptr;
  lmdb_store::ReadPool* read_pool_ = nullptr;
  lmdb_store::FlushThread* flush_thread_ = nullptr;
  std::vector<Executor*> executors_;
  std::unique_ptr<Node> node_;
  std::map<uint64_t, SimulatedConnection> connections_;  // by client
};

}  // namespace capstan
