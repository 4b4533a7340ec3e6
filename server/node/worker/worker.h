// One worker: a thread with one event loop, which drives the worker's clients and shards (client_host.h), their journal
// and their messages to other nodes. Workers talk to each other through their mailboxes.
//
// A turn of the loop: drain the sockets that are ready and evaluate every command at once; then go on with what waited;
// write the journal once; sync it as appendfsync says; only then hand out the replies, one send per connection and one
// batch per worker; then slices of background work.
#pragma once

#include <event2/event.h>

#include <deque>
#include <functional>
#include <memory>
#include <utility>

#include "lmdb-store/backend/read_pool.h"
#include "lmdb-store/journal/journal.h"
#include "server/client/client_host.h"
#include "server/node/peer_requests.h"
#include "server/node/worker/disk_watch.h"
#include "server/node/worker/peer_outbox.h"
#include "server/node/worker/sync_scheduler.h"

namespace capstan {

class CopyInstaller;
class LeaderWatch;
class Node;
class PublicationRelay;
class ShardLifecycle;
struct ShardResources;

class Worker {
 public:
  using Callback = std::move_only_function<void(Worker&)>;
  static constexpr int64_t kTickMs = 100;

  Worker(Node& node, unsigned index, SettingsSnapshot settings, const ShardResources& resources);
  ~Worker();
  Worker(const Worker&) = delete;
  Worker& operator=(const Worker&) = delete;

  // --- before the thread starts
  // The journal's options.on_event: wakes the loop. Any thread.
  void wake() { host_.mailbox().wake(); }
  // After the replay of the old journals: starts the shards on the new one.
  Result<> start(std::unique_ptr<lmdb_store::Journal> journal, bool tail_cut);
  // The thread's function: returns after finish(), its shards flushed and its journal synced.
  void run();

  // --- the steps of run(), which the simulator calls itself
  // Reads the sockets, evaluates commands and sends Raft entries. With `waits`, it first sleeps until an event.
  void begin_turn(bool waits);
  // Writes the journal and sends replies. Returns the boot_ns() at which the next iteration is due; 0: at once.
  int64_t end_turn();
  // Every kTickMs, before an iteration.
  void tick();

  // --- for everybody on this worker's thread
  unsigned index() const { return host_.index(); }
  Node& node() { return node_; }
  const Settings& settings() const { return host_.settings(); }
  const SlotTable& slot_table() const { return host_.slot_table(); }
  event_base* base() { return base_.get(); }
  ClientHost& host() { return host_; }
  ClientSet& clients() { return host_.clients(); }
  CommandStats& stats() { return host_.stats(); }
  PubSub& pubsub() { return host_.pubsub(); }
  Executor& executor() { return host_.executor(); }
  ShardLifecycle& lifecycle() { return *lifecycle_; }
  Dispatcher& dispatcher() { return host_.dispatcher(); }
  LeaderWatch& leader_watch() { return *leader_watch_; }
  // Only worker 0's is used.
  PublicationRelay& publication_relay() { return *publication_relay_; }
  PeerOutbox& outbox() { return outbox_; }
  PeerRequests& requests() { return requests_; }
  lmdb_store::Journal& journal() { return *journal_; }
  lmdb_store::Completions& completions() { return completions_; }
  int64_t now_ms() { return host_.turn().now_ms(); }
  int64_t monotonic_now_ms() { return host_.turn().monotonic_now_ms(); }

  // Calls action(Worker&) on that worker, with the guarantees of Mailbox::post().
  template <typename F>
  void post(unsigned worker, F action) {
    host_.mailbox().post(worker, [&receiver = worker_at(worker), run = std::move(action)]() mutable { run(receiver); });
  }
  template <typename F>
  void post_to_all(const F& action) {
    for (unsigned i = 0; i < host_.workers(); ++i) post(i, action);
  }
  // Runs fn on every worker, then done on this one.
  void on_every_worker(const std::function<void(Worker&)>& fn, const std::function<void(Worker&)>& done);
  // Calls done, on this worker, when all that it has evaluated so far is durable.
  void when_synced(Callback done);

  // --- Raft groups
  // Has the shard's leader hand it over to that node; whoever leads is asked. Errors are ready to be replied.
  Result<> transfer(ShardId shard, std::string_view to);
  // Hands over what its shards lead, as far as others can take it, then calls done.
  void retire_groups(Callback done);

  // --- node-wide states, set on every worker through on_every_worker
  void adopt_settings(SettingsSnapshot snapshot);
  // CONFIG RESETSTAT.
  void reset_statistics();
  // Ends the loop. Call it after ClientSet::stop_accepting() on every worker.
  void finish();

 private:
  struct SyncWaiter {
    lmdb_store::Position position;
    bool asked;  // position is known, and the sync asked for
    Callback done;
  };

  static void on_tick(evutil_socket_t, short, void* self);
  Worker& worker_at(unsigned index);
  // Writes and, if need be, syncs the journal. False: replies of this turn have to wait for a sync.
  bool make_durable();
  void send_raft(ShardId shard, const consensus::Message& message);
  // Of a turn: before and after the journal is written.
  void end_group_turns();
  void groups_written();
  int64_t next_deadline();
  void mend_groups();
  void share_request_limit();
  void flush_to_peers();
  void release_held();
  void serve_sync_waiters();
  void start_sync_round();
  void close_shards();
  [[noreturn]] void fail_stop(const Error& error);

  Node& node_;
  const std::unique_ptr<event_base, void (*)(event_base*)> base_;
  event* wake_event_ = nullptr;
  event* tick_event_ = nullptr;
  std::unique_ptr<lmdb_store::Journal> journal_;
  std::optional<SyncScheduler> syncs_;
  lmdb_store::Completions completions_;
  PeerOutbox outbox_;
  ClientHost host_;
  const std::unique_ptr<ShardLifecycle> lifecycle_;
  const std::unique_ptr<PublicationRelay> publication_relay_;
  const std::unique_ptr<LeaderWatch> leader_watch_;
  PeerRequests requests_{host_.random()};
  const std::unique_ptr<CopyInstaller> copy_installer_;

  std::deque<SyncWaiter> sync_waiters_;
  uint64_t started_rounds_ = 0;  // see SyncPoint::round
  uint64_t synced_rounds_ = 0;
  bool votes_ = false;  // in all its shards' groups
  Callback retired_groups_;

  DiskWatch disk_watch_;
  MemoryCharges charges_;  // as the ledger has them
  uint64_t peer_request_bytes_ = UINT64_MAX;
  bool more_to_do_ = false;
  bool finishing_ = false;
  int64_t last_sync_request_ms_ = 0;
};

// The worker of the session's connection.
Worker& worker_of(const Session& session);

}  // namespace capstan
