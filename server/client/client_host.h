// The parts of a worker that serve its clients, and the routes between them: tasks go to the executor of their shard's
// worker, and replies come back to their connection. It knows neither the journal nor the node; Worker drives it.
//
// This header only declares the parts, so a change to one of them recompiles just the files that use it. Give a new
// part the ClientContext and the other parts that it uses. It needs the ClientHost only to post to other workers.
#pragma once

#include <array>
#include <memory>
#include <utility>
#include <vector>

#include "cluster/map/shard_layout.h"
#include "resp/parser.h"
#include "server/client/client_context.h"
#include "server/client/command_stats.h"
#include "server/client/mailbox.h"
#include "server/stats/hot_keys.h"

namespace capstan {

class AccessControl;
class BatchReceiver;
class ClientSet;
class ClientTracking;
class Dispatcher;
class Executor;
class MonitorFeed;
class PubSub;
class Redirector;
class RowRoom;
class RunHomes;
class ScriptServices;
class Session;
class SpanningWaits;
class TrafficSampler;
class WritePause;
struct WaitingCommand;

class ClientHost final : public ClientContext, public ReplySink {
 public:
  // `shared`, `base` and `peers` outlive this object.
  ClientHost(SharedClientState& shared, unsigned index, event_base* base, SettingsSnapshot settings,
             PeerTransport& peers);
  ~ClientHost();

  // The workers that have shards, ascending.
  const std::vector<unsigned>& owners() const { return owners_; }
  CommandStats& stats() { return stats_; }
  HotKeys& hot_keys() { return hot_keys_; }
  // nullptr unless the traffic is being sampled.
  TrafficSampler* traffic_sampler() { return traffic_sampler_.get(); }
  void set_traffic_sampler(std::unique_ptr<TrafficSampler> sampler);
  Mailbox& mailbox() { return mailbox_; }
  AccessControl& access() { return *access_; }
  Executor& executor() { return *executor_; }
  Dispatcher& dispatcher() { return *dispatcher_; }
  Redirector& redirector() { return *redirector_; }
  PubSub& pubsub() { return *pubsub_; }
  ClientTracking& tracking() { return *tracking_; }
  MonitorFeed& monitors() { return *monitors_; }
  SpanningWaits& spanning_waits() { return *spanning_waits_; }
  RunHomes& run_homes() { return *run_homes_; }
  WritePause& write_pause() { return *write_pause_; }
  RowRoom& row_room() { return *row_room_; }
  ClientSet& clients() { return *clients_; }

  // --- settings and state
  void adopt_settings(SettingsSnapshot settings);
  // See Executor::adopt_layout(). ShardLifecycle opens and closes the shards.
  void adopt_layout(cluster::LayoutSnapshot layout);
  const resp::Limits& limits() const { return limits_; }
  // The lowest request limit of the other nodes that hold replicas, in bytes.
  void set_peer_request_limit(uint64_t bytes);
  // The lower of the hard limits of client-output-buffer-limit and maxmemory-clients; resp::Writer::kNoLimit: none.
  size_t hard_output_bytes(bool no_evict, bool is_subscribed) const {
    return hard_output_bytes_[no_evict][is_subscribed];
  }
  // The same for any kind of connection.
  size_t lowest_output_limit() const { return std::min(hard_output_bytes_[0][0], hard_output_bytes_[0][1]); }

  // More than half of the nodes, itself included, are connected and alive. True on a single node.
  bool reaches_most_nodes() const;

  // --- messages between workers
  // Calls action(ClientHost&) on that worker, with the guarantees of Mailbox::post().
  template <typename F>
  void post(unsigned worker, F action) {
    mailbox_.post(worker, [&receiver = shared_.host(worker), run = std::move(action)]() mutable { run(receiver); });
  }
  void post_to_executors(std::invocable<Executor&> auto action) {
    for (const unsigned worker : owners_) post(worker, [action](ClientHost& other) { action(other.executor()); });
  }
  // Handles the commands, replies and actions that other workers have sent.
  void receive_batches();

  // --- ReplySink
  void deliver(const ReplyAddress& to, std::string_view reply, uint64_t weight) override;
  void finish_task(std::unique_ptr<Task> task, std::string_view reply) override;
  void submit_to_owner(std::unique_ptr<Task> task) override;
  void reroute(std::unique_ptr<Task> task) override;
  void finish_branch_request(std::unique_ptr<Task> task, std::string_view reply) override;
  void collect_unsettled_writes(const Task& task, std::move_only_function<void(ShardClocks)> done) override;
  std::string_view leader_of(ShardId shard) const override;
  bool has_leader(ShardId shard) const override { return !settings().cluster || !leader_of(shard).empty(); }
  std::span<const ShardId> long_leaderless_shards() const override;
  void run_decided(const ReplyAddress& run) override;
  void share_end(uint64_t client, const RequestEnd& end) override;
  void task_blocked(const Task& task) override;
  void trace_sync(const TraceContext& parent) override { stats_.operations().trace_sync(parent); }
  void expect_memory(uint64_t bytes) override;
  bool holds_back_for_memory(const ClientShard& queue) override;
  std::shared_ptr<const bool> publish_events(std::span<const Event> events) override;
  void account(const CommandSpec& spec, std::span<const std::string_view> words, int64_t elapsed_ns,
               std::string_view reply, uint64_t client, unsigned client_worker) override {
    if (client_worker == index()) account_queued(spec, words, elapsed_ns, reply, client, client_worker);
  }
  void account_queued(const CommandSpec& spec, std::span<const std::string_view> words, int64_t elapsed_ns,
                      std::string_view reply, uint64_t client, unsigned client_worker) override {
    if (!spec.number) return;
    stats_.count_command(*spec.number, elapsed_ns, reply);
    const CommandCost cost{elapsed_ns, stats_.large_request_bytes(words), reply.size()};
    if (is_notable(cost)) [[unlikely]]
      account_notable(spec, loggable_words(spec, words), cost, client, client_worker);
  }

  // --- a command of one of this worker's clients is about to run
  // Counts its keys, and audits it. `queued_at` is its position in a transaction.
  void note_command(Session& session, Database database, const CommandSpec& spec,
                    std::span<const std::string_view> words, std::optional<size_t> queued_at = {});
  // This is enough on the fast path, which no audited command takes.
  void count_keys(Database database, const CommandSpec& spec, std::span<const std::string_view> words) {
    if (hot_keys_.is_sample()) [[unlikely]]
      sample_keys(database, spec, words);
    if (traffic_sampler_) [[unlikely]]
      sample_traffic(spec, words);
  }

  // --- statistics of commands whose reply comes later
  // Without passwords; empty if no log ever takes the command.
  LoggedWords loggable_words(const CommandSpec& spec, std::span<const std::string_view> words) const;
  // Does nothing if the command has been counted.
  void account_waited(WaitingCommand& command, std::string_view reply, uint64_t client);

 private:
  struct CommandCost {
    int64_t elapsed_ns;
    size_t large_request_bytes;  // 0: it is not large
    size_t reply_bytes;
  };

  bool is_notable(const CommandCost& cost) const {
    return stats_.reaches_any_threshold(cost.elapsed_ns) || cost.large_request_bytes != 0 ||
           stats_.is_large_reply(cost.reply_bytes);
  }
  [[gnu::noinline]] void sample_keys(Database database, const CommandSpec& spec,
                                     std::span<const std::string_view> words);
  [[gnu::noinline]] void sample_traffic(const CommandSpec& spec, std::span<const std::string_view> words);
  void note_positions(const Task& task);
  void count_in_transit(const ReplyAddress& to, size_t bytes);
  void account_notable(const CommandSpec& spec, const LoggedWords& words, const CommandCost& cost, uint64_t client,
                       unsigned client_worker);
  void log_command(CommandLogKind kind, int64_t value, const LoggedWords& words, uint64_t client,
                   unsigned client_worker);

  const PeerTransport& peers_;
  SettingsSnapshot settings_;
  resp::Limits limits_;
  uint64_t peer_request_bytes_ = UINT64_MAX;
  std::array<std::array<size_t, 2>, 2> hard_output_bytes_ = {};  // by NO-EVICT, then by "is subscribed"
  std::vector<unsigned> owners_;
  CommandStats stats_;
  std::unique_ptr<TrafficSampler> traffic_sampler_;
  HotKeys hot_keys_{random()};
  Mailbox mailbox_;
  // A part's constructor may use only the parts above it.
  const std::unique_ptr<AccessControl> access_;
  const std::unique_ptr<ScriptServices> scripts_;
  const std::unique_ptr<Executor> executor_;
  const std::unique_ptr<RowRoom> row_room_;
  const std::unique_ptr<Redirector> redirector_;
  const std::unique_ptr<ClientSet> clients_;
  const std::unique_ptr<Dispatcher> dispatcher_;
  const std::unique_ptr<BatchReceiver> batch_receiver_;
  const std::unique_ptr<PubSub> pubsub_;
  const std::unique_ptr<ClientTracking> tracking_;
  const std::unique_ptr<MonitorFeed> monitors_;
  const std::unique_ptr<SpanningWaits> spanning_waits_;
  const std::unique_ptr<RunHomes> run_homes_;
  const std::unique_ptr<WritePause> write_pause_;
};

}  // namespace capstan
