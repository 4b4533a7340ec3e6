// The node: its workers, and the few things that they share. Everything shared is immutable, atomic, or only touched at
// the start and the end.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "base/clock.h"
#include "base/result.h"
#include "lmdb-store/backend/read_pool.h"
#include "lmdb-store/journal/journal_recovery.h"
#include "lmdb-store/keyspace/flush_thread.h"
#include "server/client/shared_client_state.h"
#include "server/config/settings.h"
#include "server/node/node_environment.h"
#include "server/node/node_observer.h"
#include "server/node/tls_reloader.h"
#include "server/node/worker/peers.h"
#include "server/process/data_directory.h"

namespace capstan {

class LayoutKeeper;
class TraceExporter;
class UserStore;
class Worker;
namespace http {
class Listener;
}

class Node {
 public:
  // Locks the data directory, recovers the shards from the journals, binds the sockets. Nothing is served yet.
  // The environment outlives the node.
  static Result<std::unique_ptr<Node>> open(SettingsSnapshot settings, NodeEnvironment& environment);
  ~Node();

  // Before the workers run.
  void set_observer(NodeObserver& observer) { observer_ = &observer; }
  // Serves until shutdown; fails after exit_with(). Called once, on the main thread, which becomes worker 0's.
  Result<> run();
  // On worker 0. Shuts the node down because it cannot work.
  void exit_with(Error reason);

  unsigned workers() const { return static_cast<unsigned>(workers_.size()); }
  Worker& worker(unsigned index) { return *workers_[index]; }
  // The worker that a shard belongs to.
  Worker& owner(ShardId shard) const { return *workers_[client_state_.owner(shard)]; }

  // Before the workers run, or on worker 0. Other workers have their own copies.
  const SlotTable& slot_table() const;
  // Likewise.
  LayoutKeeper& layouts() { return *layouts_; }
  // The other nodes; nullptr: this is a single one.
  Peers* peers() { return peers_.get(); }

  // The newest settings; any thread, off the path of commands (workers have their own snapshot).
  SettingsSnapshot settings() const;
  // From a command: all workers adopt them, then done runs on the calling worker.
  void publish(Worker& caller, const SettingsSnapshot& settings, const std::function<void(Worker&)>& done);

  int64_t uptime_ms() const { return monotonic_ms() - started_ms_; }
  const std::string& run_id() const { return run_id_; }  // 40 hex digits, new at each start

  ActiveProtocol& active_protocol() { return active_protocol_; }
  SharedClientState& client_state() { return client_state_; }
  PeerStates& peer_states() { return peer_states_; }
  MemberDirectory& members() { return members_; }
  UserStore& users() { return *users_; }
  TlsReloader& tls_reloader() { return tls_reloader_; }
  // While the node runs.
  NodeObserver& observer() { return *observer_; }

  // SAVE and BGSAVE: one at a time. begin_save() is false while one is under way.
  bool begin_save() { return !saving_.exchange(true); }
  void end_save(bool saved, int64_t now_ms) {
    if (saved) last_save_ms_.store(now_ms);
    saving_.store(false);
  }
  bool saving() const { return saving_.load(); }
  // BGREWRITEAOF, likewise.
  bool begin_rewrite() { return !rewriting_.exchange(true); }
  void end_rewrite() {
    ++rewrites_;
    rewriting_.store(false);
  }
  bool rewriting() const { return rewriting_.load(); }
  uint64_t rewrites() const { return rewrites_.load(); }
  // When the last save ended well; before the first, when the server started.
  int64_t last_save_ms() const { return last_save_ms_.load(); }

  NodeEnvironment& environment() { return environment_; }
  DataDirectory& directory() { return *directory_; }
  const lmdb_store::JournalRecovery& journal_recovery() const { return recovery_; }

  // Stops serving in order: no new connections and commands, what was taken is finished, shards are flushed (unless
  // `flush` is false: the journal has everything), the journal is synced, run() returns. On any worker; several calls
  // are one. Returns at once.
  void shut_down(Worker& caller, bool flush);
  // On any worker. Shuts down, and has the caller of run() start the process again. A later shut_down() cancels that.
  void restart(Worker& caller);
  bool wants_restart() const { return wants_restart_.load(); }
  bool shutting_down() const { return shutting_down_.load(); }
  bool flush_at_end() const { return flush_at_end_.load(std::memory_order_relaxed); }

 private:
  Node(SettingsSnapshot settings, NodeEnvironment& environment);
  Result<> start();
  void stop_workers(Worker& caller);
  static void retire_groups(Worker& caller, const std::function<void(Worker&)>& done);
  Result<cluster::ShardLayout> open_directory();
  Result<> open_shards();
  Result<> open_journals();
  Result<> open_listeners();
  Result<> listen_http(uint16_t port, bool tls);
  // Opens one socket per worker, and passes each to `take`.
  Result<> listen_tcp(const std::string& address, uint16_t port_number, absl::FunctionRef<void(Worker&, int)> take);
  Result<> listen_unix();

  NodeEnvironment& environment_;
  mutable std::mutex settings_mutex_;
  SettingsSnapshot settings_;
  int64_t started_ms_ = 0;  // monotonic
  std::string run_id_;
  std::unique_ptr<DataDirectory> directory_;
  lmdb_store::JournalRecovery recovery_;
  std::unique_ptr<TraceExporter> trace_exporter_;
  std::vector<std::unique_ptr<http::Listener>> http_listeners_;  // by port, then by worker
  std::unique_ptr<lmdb_store::ReadPool> read_pool_;
  std::unique_ptr<lmdb_store::FlushThread> flush_thread_;
  ActiveProtocol active_protocol_;
  SharedClientState client_state_;
  PeerStates peer_states_;
  MemberDirectory members_;
  std::vector<std::unique_ptr<Worker>> workers_;
  std::unique_ptr<UserStore> users_;
  std::unique_ptr<LayoutKeeper> layouts_;
  std::unique_ptr<Peers> peers_;
  TlsReloader tls_reloader_{*this};
  NodeObserver* observer_ = nullptr;
  std::atomic<bool> saving_{false};
  std::atomic<bool> rewriting_{false};
  std::atomic<uint64_t> rewrites_{0};
  std::atomic<int64_t> last_save_ms_{0};
  Result<> outcome_;
  std::atomic<bool> shutting_down_{false};
  std::atomic<bool> wants_restart_{false};
  std::atomic<bool> flush_at_end_{true};
};

}  // namespace capstan
