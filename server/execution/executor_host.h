// What an executor needs of its surroundings: the time, somewhere to put replies, and links to other nodes.
// The path of a command that runs at once makes no virtual call to them.
#pragma once

#include <algorithm>
#include <memory>
#include <optional>
#include <span>
#include <string_view>

#include "base/clock.h"
#include "base/protocol_version.h"
#include "cluster/map/nodes.h"
#include "server/config/settings.h"
#include "server/eval/event.h"
#include "server/execution/forwarding/message_buffer.h"
#include "server/execution/progress_log.h"
#include "server/execution/task.h"
#include "server/stats/figures.h"
#include "server/table/router.h"

namespace capstan {

// The settings, the slot table and the time of one loop iteration of a worker. The clocks are read at their first use.
class TurnContext {
 public:
  explicit TurnContext(unsigned worker) : worker_(worker) {}

  unsigned worker() const { return worker_; }
  const Settings& settings() const { return *settings_; }
  // The settings must stay alive until the next call.
  void set_settings(const Settings& settings) {
    settings_ = &settings;
    memory_rules_.limit = settings.request_limit;
    memory_rules_.max_reply_bytes =
        settings.max_client_memory == "auto" ? settings.client_memory.hard_bytes : UINT64_MAX;
    memory_rules_.has_several_workers = settings.io_threads > 1;
  }
  // Replaces the limit of the settings, because other replicas may have less memory.
  void set_request_limit(uint64_t bytes) { memory_rules_.limit.bytes = bytes; }
  const MemoryRules& memory_rules() const { return memory_rules_; }
  // See MemoryRules::on_growth.
  void set_growth_hook(std::function<HasRoom(const MemoryNeed&)> hook) { memory_rules_.on_growth = std::move(hook); }
  // The memory that commands in slices and open branches keep between loop iterations. ScriptEngine::lua_bytes() has
  // that of paused scripts. Any thread may ask.
  uint64_t paused_request_bytes() const { return memory_rules_.held_bytes->load(std::memory_order_relaxed); }
  const Router& router() const { return router_; }
  void set_slot_table(SlotTable table) { router_ = Router(std::move(table)); }
  const ActiveProtocol& active_protocol() const { return *active_protocol_; }
  void set_active_protocol(const ActiveProtocol& of_node) { active_protocol_ = &of_node; }
  // The worker's own figures. Each shard has further ones.
  Figures& figures() { return figures_; }
  ScriptEngine& scripts() const { return *scripts_; }
  void set_scripts(ScriptEngine& scripts) { scripts_ = &scripts; }

  // The wall clock, for TTLs and for people.
  int64_t now_ms() {
    if (!begun_) begin();
    return now_ms_;
  }
  // The clock that never jumps, for deadlines.
  int64_t monotonic_now_ms() {
    if (!begun_) begin();
    return monotonic_now_ms_;
  }
  void end() { begun_ = false; }

  // A call without a command, from which the other overloads start. The shard that runs it sets its evaluation.
  Call make_call(RequestOptions options, resp::Writer& writer) {
    return {.options = options,
            .now_ms = now_ms(),
            .writer = &writer,
            .max_string_bytes = settings_->proto_max_bulk_bytes,
            .router = &router_,
            .bulk_threshold = settings_->bulk_threshold,
            .resolve_rules = &settings_->resolutions,
            .scripts = scripts_,
            .memory_rules = &memory_rules_};
  }
  // `state` is nullptr if the command must finish in one go.
  Call make_call(const CommandSpec& spec, std::span<const std::string_view> words, Database database,
                 RequestOptions options, resp::Writer& writer, std::unique_ptr<CommandState>* state) {
    Call call = make_call(options, writer);
    call.spec = &spec;
    call.args = words;
    call.database = database;
    call.state = state;
    return call;
  }
  // The call for a command of the task's transaction or script.
  Call make_call(const Task& task, const CommandSpec& spec, std::span<const std::string_view> words, Database database,
                 resp::Writer& writer) {
    Call call = make_call(spec, words, database, task.options, writer, nullptr);
    call.caller = task.caller.get();
    call.client = task.reply_to.client;
    call.level = task.level();
    call.importer = task.consistency.importer;
    call.reply_route = reply_route(task);
    return call;
  }
  uint8_t reply_route(const Task& task) const {
    const int distance = task.remote ? kToOtherNode : task.reply_to.worker != worker_ ? kToOtherWorker : 0;
    return kThroughTask | distance | (task.as<Transaction>() ? kInTransaction : 0) | (task.spans ? kAcrossShards : 0);
  }
  // The call for a task that is a single command.
  Call make_call(Task& task, resp::Writer& writer) {
    Call call = make_call(task, *task.spec, task.words(), task.database, writer);
    call.state = &task.state;
    if (task.consistency.id) call.once = &*task.consistency.id;
    return call;
  }

 private:
  void begin() {
    begun_ = true;
    now_ms_ = wall_ms();
    monotonic_now_ms_ = monotonic_ms();
  }

  const unsigned worker_;
  const Settings* settings_ = nullptr;
  MemoryRules memory_rules_;
  Router router_;
  const ActiveProtocol* active_protocol_ = &kStandaloneProtocol;
  ScriptEngine* scripts_ = nullptr;
  bool begun_ = false;
  int64_t now_ms_ = 0;
  int64_t monotonic_now_ms_ = 0;
  Figures figures_;
};

// Lets the simulator follow requests. The high bits of another node's client name that node.
class RequestObserver {
 public:
  // A transaction's record is not committed yet.
  virtual void evaluated(ShardId shard, uint64_t client, std::string_view reply) = 0;
  virtual void forwarded(ShardId shard, uint64_t client, unsigned node) = 0;
  virtual void blocked(ShardId shard, uint64_t client) = 0;
  // A reply that did not come at once, or a part of one, has reached its connection.
  virtual void delivered(const ReplyAddress& to, std::string_view reply) = 0;

 protected:
  ~RequestObserver() = default;
};

// Takes the outcomes of the commands of this node's clients.
class ReplySink {
 public:
  // `weight`: for Join::kPick.
  virtual void deliver(const ReplyAddress& to, std::string_view reply, uint64_t weight) = 0;
  // On the client's worker, and not before this returns: notes a transaction's log positions, and calls task->on_done
  // or delivers the reply.
  virtual void finish_task(std::unique_ptr<Task> task, std::string_view reply) = 0;
  // Passes the task to Executor::submit() on the worker of its shard.
  virtual void submit_to_owner(std::unique_ptr<Task> task) = 0;
  // On the client's worker: sends the task to the shard that has its slots now.
  virtual void reroute(std::unique_ptr<Task> task) = 0;
  // Passes an internal task's reply to BranchClient::receive() on the worker that sent the task.
  virtual void finish_branch_request(std::unique_ptr<Task> task, std::string_view reply) = 0;
  // Calls `done` on this worker with SessionTracker::unsettled_writes() of all workers.
  virtual void collect_unsettled_writes(const Task& task, std::move_only_function<void(ShardClocks)> done) = 0;
  // The leader of any worker's shard; empty if none is reachable.
  virtual std::string_view leader_of(ShardId shard) const = 0;
  // On a single node every shard has one.
  virtual bool has_leader(ShardId shard) const = 0;
  // The shards that have had no leader for longer than `strong-timeout`.
  virtual std::span<const ShardId> long_leaderless_shards() const = 0;
  // The run will commit. Its replies follow later.
  virtual void run_decided(const ReplyAddress& run) = 0;
  // Calls Timeouts::add_end() on the other workers.
  virtual void share_end(uint64_t client, const RequestEnd& end) = 0;
  // The task has begun to wait for elements.
  virtual void task_blocked(const Task& task) = 0;
  // Returns nullptr if the subscribers have them. Otherwise the flag is set when they do.
  virtual std::shared_ptr<const bool> publish_events(std::span<const Event> events) = 0;
  void note_evaluated(ShardId shard, uint64_t client, std::string_view reply) const {
    if (observer != nullptr) [[unlikely]]
      observer->evaluated(shard, client, reply);
  }
  // Records a command in the statistics, unless its client is on another worker, which counts it when the reply comes.
  virtual void account(const CommandSpec& spec, std::span<const std::string_view> words, int64_t elapsed_ns,
                       std::string_view reply, uint64_t client, unsigned client_worker) = 0;
  // The same for a command of a transaction, wherever its client is.
  virtual void account_queued(const CommandSpec&, std::span<const std::string_view> /*words*/, int64_t /*elapsed_ns*/,
                              std::string_view /*reply*/, uint64_t /*client*/, unsigned /*client_worker*/) {}
  // A request is about to need this much memory, so cached rows may have to be evicted.
  virtual void expect_memory(uint64_t /*bytes*/) {}
  // Returns true if the queue's first task has been postponed for memory. Executor::retry_soon() will then be called.
  virtual bool holds_back_for_memory(const ClientShard& /*queue*/) { return false; }
  // Adds a span that lasts until the current journal batch is synced.
  virtual void trace_sync(const TraceContext& /*parent*/) {}

  RequestObserver* observer = nullptr;

 protected:
  ~ReplySink() = default;
};

// Makes the task a transaction with locks. It has to be admitted again.
inline void make_spanning(Task& task, TurnContext& turn) {
  if (std::exchange(task.consistency.level, Level::kStrong) != Level::kStrong) {
    ++turn.figures()["transaction_weak_requests"];
    task.freshness.seen.reset();
    // Its connection has ordered it as a weak request, so it follows all earlier ones here.
    task.consistency.is_ordered_by_key = false;
    task.was_weak = true;
  }
  task.spans = true;
}

// The links to the other nodes, which are numbered by their position in Settings::cluster.
class PeerTransport {
 public:
  virtual bool connected(unsigned node) const = 0;
  // As gossip has declared.
  virtual bool is_dead(unsigned node) const = 0;
  // Messages appended here leave in order at the end of the loop iteration, and are lost if the link is down.
  virtual MessageBuffer& buffer_for(unsigned node) = 0;
  resp::OutputBuffer& to_peer(unsigned node) { return buffer_for(node).messages(); }
  // The same for small messages that may overtake the others.
  virtual resp::OutputBuffer& to_peer_urgently(unsigned node) = 0;

 protected:
  ~PeerTransport() = default;
};

struct ExecutorHost {
  TurnContext& turn;
  ReplySink& sink;
  PeerTransport& peers;

  // A local client's connection counts its commands itself, except for those inside a transaction that runs here.
  void account(Task& task, const Call& call, int64_t elapsed_ns, std::string_view reply) const {
    sink.note_evaluated(task.shard, task.reply_to.client, reply);
    const unsigned worker = task.remote ? turn.worker() : task.reply_to.worker;
    if (task.as<Transaction>()) {
      task.elapsed_ns += std::max<int64_t>(elapsed_ns, 1);
      sink.account_queued(*call.spec, call.args, elapsed_ns, reply, task.reply_to.client, worker);
    } else if (task.remote) {
      sink.account(*call.spec, call.args, elapsed_ns, reply, task.reply_to.client, worker);
    }
  }
  // Precondition of both: this node is part of a cluster.
  const cluster::Nodes& nodes() const { return *turn.settings().cluster; }
  std::optional<unsigned> find_node(std::string_view name) const {
    const cluster::Node* const node = nodes().find(name);
    if (node == nullptr) return std::nullopt;
    return static_cast<unsigned>(node - nodes().all.data());
  }
};

}  // namespace capstan
