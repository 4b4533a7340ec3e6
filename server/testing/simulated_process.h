// One run of a server, from its start to its crash: one worker with all shards and one journal. It drives the
// production Router, Executor and Shard in the order of Worker's loop, without threads or sockets. The caller sets the
// simulated clocks before each call. It follows the layout of its map as ShardLifecycle and Dispatcher do.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "server/execution/consistency_rules.h"
#include "server/execution/executor.h"
#include "server/node/membership/map_agent.h"
#include "server/testing/command_model_testing.h"
#include "server/testing/open_requests.h"
#include "server/testing/shard_probe.h"
#include "server/testing/simulated_disk.h"

namespace capstan {

struct SimulatedRequest {
  uint64_t client = 1;
  Consistency consistency;
  std::vector<CommandWords> commands;  // several are a transaction; a subcommand is named "command|subcommand"
  std::vector<WatchedKey> watched;     // of a transaction; WATCH takes one key, and replies its digest as a status
  bool confined = true;                // as on the redirect port; false: as on the plain port
  bool wrote_weakly = false;           // the client has made weak writes
  Database database = 0;
};

class SimulatedProcess final : private ReplySink, private PeerTransport {
 public:
  using OnReply = OpenRequests::OnReply;
  // Changes a request's level or route after the Router has seen it: a deliberate bug that the checks have to find.
  using Mutation = std::function<void(SimulatedRequest&, Result<Router::Route>&)>;
  struct Hooks {
    std::function<void(unsigned to, ShardId, const consensus::Message&)> send_raft;
    std::function<void(unsigned to, std::string_view messages)> send;
    // A command of this or another node's client was evaluated. A transaction's record is not committed yet.
    std::function<void(Shard&, uint64_t client, std::string_view reply)> evaluated;
    std::function<void(ShardId, uint64_t client)> blocked;
    std::function<void(Shard&, const Record&)> joined;  // of any log
    std::function<void(Shard&)> raft_advanced;          // before committed entries can be compacted
    Mutation mutation;                                  // usually empty
  };

  // Recovers from the disk, which outlives the process.
  SimulatedProcess(SimulatedDisk& disk, Settings settings, const cluster::LayoutSnapshot& layout,
                   Shard::Options options, Hooks hooks);
  // A crash. Unanswered requests get UNCERTAIN.
  ~SimulatedProcess();

  // Makes the process take part in changes of the map. `adopt` is MapAgent::Host's.
  void start_map_agent(consensus::PeerId disk, std::function<bool(const cluster::MapSnapshot&)> adopt);
  // Puts a map that has this node into effect.
  void adopt_map(const cluster::MapSnapshot& map, consensus::PeerId disk);
  MapAgent& map_agent() { return map_agent_.value(); }
  Executor& executor() { return executor_; }
  const ConsistencyRules& consistency_rules() const { return rules_; }
  Shard& shard(ShardId id = 0) { return executor_.shards()[id]; }
  size_t unanswered() const { return requests_.size(); }
  // Returns the size of the largest message about writer logs since the last call.
  size_t take_largest_message() { return std::exchange(largest_message_, 0); }

  // --- events
  void submit(SimulatedRequest request, OnReply on_reply);
  void receive_raft(unsigned node, ShardId id, const consensus::Message& message);
  void receive(unsigned node, std::string_view messages);
  // kNoPeer: the link is down.
  void set_link(unsigned node, consensus::PeerId peer);
  bool connected(unsigned node) const override { return connected_[node]; }
  void wake() { wake_at_ = 0; }

  // --- the loop
  // Lets the flush thread and the read pool finish a job, by chance.
  void run_background_jobs();
  // An event has arrived or a timer is due.
  bool awake() const { return boot_ns() >= wake_at_; }
  // The part of a loop iteration before the journal is written, and the rest. Without `syncs` the disk is slow.
  void begin_turn();
  void end_turn(bool syncs);

 private:
  void deliver(const ReplyAddress& to, std::string_view reply, uint64_t weight) override;
  void finish_task(std::unique_ptr<Task> task, std::string_view reply) override;
  void submit_to_owner(std::unique_ptr<Task> task) override { executor_.submit(std::move(task)); }
  void reroute(std::unique_ptr<Task> task) override;
  void finish_branch_request(std::unique_ptr<Task> task, std::string_view reply) override;
  void collect_unsettled_writes(uint64_t client, bool session, absl::AnyInvocable<void(ShardClocks)> done) override {
    done(executor_.sessions().unsettled_writes(client, session));
  }
  void task_blocked(const Task& task) override { hooks_.blocked(task.shard, task.reply_to.client); }
  std::shared_ptr<const bool> publish_events(std::span<const Event>) override { return nullptr; }
  void note_evaluated(ShardId id, uint64_t client, std::string_view reply) override;
  void account(const CommandSpec&, std::span<const std::string_view>, int64_t, std::string_view, uint64_t,
               unsigned) override {}
  void count_forwarded() override {}
  MessageBuffer& buffer_for(unsigned node) override { return outboxes_[node]; }

  std::unique_ptr<Shard> open_shard(ShardId id);
  void adopt_layout(const cluster::LayoutSnapshot& layout);
  void delete_dropped_shards();
  void admit(const RequestOrigin& origin, SimulatedRequest request);
  std::unique_ptr<Task> task_for(const RequestOrigin& origin, const Router::Route& route,
                                 const SimulatedRequest& request);
  Result<Router::Route> route(const SimulatedRequest& request) const;
  void run_on_shard(const RequestOrigin& origin, const Router::Route& route, const SimulatedRequest& request);
  void scatter(RequestOrigin origin, const std::vector<Part>& parts, const SimulatedRequest& request);
  void report_raft_logs();
  void dispatch(unsigned node, std::span<const std::string_view> words);
  void tick();
  void follow_map();
  void flush_outboxes();

  SimulatedDisk& disk_;
  const Settings settings_;
  const Shard::Options shard_options_;
  const Hooks hooks_;
  Random random_;
  lmdb_store::Completions completions_{[this] { wake(); }};
  lmdb_store::ReadPool read_pool_{lmdb_store::WithoutThreads{}};
  lmdb_store::FlushThread flush_thread_{lmdb_store::WithoutThreads{}};
  TurnContext turn_{0};
  const ExecutorHost host_{turn_, *this, *this};
  std::deque<AppliedRecordHook> applied_hooks_;  // one per shard
  Executor executor_;
  ConsistencyRules rules_;
  std::optional<MapAgent> map_agent_;
  std::vector<bool> connected_;
  std::vector<MessageBuffer> outboxes_;
  OpenRequests requests_;
  std::vector<std::pair<RequestOrigin, SimulatedRequest>> postponed_;  // until their slots open
  std::vector<ShardId> dropped_;                                       // by the layout, but still open
  unsigned answering_node_ = 0;                                        // this one, except while an answer is received
  consensus::Time wake_at_ = 0;
  consensus::Time next_tick_ = 0;
  consensus::Time next_map_tick_ = 0;
  uint64_t ticks_ = 0;
  size_t largest_message_ = 0;
};

// The elements of a reply that is an array of bulk strings.
std::vector<std::string> array_elements(std::string_view reply);

}  // namespace capstan
