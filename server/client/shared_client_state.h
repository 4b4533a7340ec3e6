// The client state that all workers of a node share: ids, the number of clients, and each other's addresses.
// Any thread may use it once the workers are constructed.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <span>
#include <vector>

#include "base/ids.h"
#include "server/acl/denial_log.h"
#include "server/client/audit_log.h"
#include "server/client/client_mistakes.h"
#include "server/client/connected_hosts.h"
#include "server/client/connection_placement.h"
#include "server/client/pubsub/subscriber_census.h"
#include "server/memory/client_buffers.h"
#include "server/memory/memory_ledger.h"
#include "server/scripting/script_memory.h"
#include "server/stats/command_log.h"

namespace capstan {

class ClientHost;
class Mailbox;
class Node;
class RemoteSubscribers;

class SharedClientState {
 public:
  SharedClientState(Node* node, unsigned workers)
      : node_(node), hosts_(workers), mailboxes_(workers), placement_(workers) {}

  // Client code only passes it on to commands (Call::node).
  Node* node() const { return node_; }
  unsigned workers() const { return static_cast<unsigned>(hosts_.size()); }
  // The worker that a shard belongs to.
  unsigned owner(ShardId shard) const { return shard % workers(); }
  void register_host(unsigned worker, ClientHost& host) { hosts_[worker] = &host; }
  ClientHost& host(unsigned worker) const { return *hosts_[worker]; }
  std::span<Mailbox*> mailboxes() { return mailboxes_; }
  // nullptr on a single node. Only worker 0 may call it.
  RemoteSubscribers* remote_subscribers() const { return remote_subscribers_; }
  void set_remote_subscribers(RemoteSubscribers& relay) { remote_subscribers_ = &relay; }
  ConnectionPlacement& placement() { return placement_; }
  SubscriberCensus& subscriber_census() { return subscriber_census_; }
  acl::DenialLog& denials() { return denials_; }
  AuditLog& audit() { return audit_; }
  ClientMistakes& mistakes() { return mistakes_; }
  ConnectedHosts& sentinel_hosts() { return sentinel_hosts_; }

  uint64_t next_client_id() { return next_client_id_.fetch_add(1, std::memory_order_relaxed); }
  // The simulator's ids are unique in the whole cluster.
  void set_next_client_id(uint64_t id) { next_client_id_ = id; }
  uint64_t next_log_id(CommandLogKind kind) {
    return next_log_ids_[static_cast<size_t>(kind)].fetch_add(1, std::memory_order_relaxed);
  }
  // Takes a place among maxclients; false if there is none.
  bool admit_client(uint32_t max_clients) {
    if (clients_.fetch_add(1, std::memory_order_relaxed) < max_clients) return true;
    dismiss_client();
    return false;
  }
  void dismiss_client() { clients_.fetch_sub(1, std::memory_order_relaxed); }
  uint32_t clients() const { return clients_.load(std::memory_order_relaxed); }

  // The sum that maxmemory-clients bounds. A negative change wraps around.
  uint64_t client_memory() const { return client_memory_.load(std::memory_order_relaxed); }
  void add_client_memory(uint64_t change) { client_memory_.fetch_add(change, std::memory_order_relaxed); }
  // The sums over the ClientShares of all workers.
  struct Counters {
    ShareCounters requests;
    ShareCounters weak_requests;
    ShareCounters http;
    ShareCounters replies;
  };
  Counters& counters() { return counters_; }
  MemoryLedger& ledger() { return ledger_; }
  scripting::ScriptMemory& script_memory() { return *script_memory_; }

  // How many workers have subscribers. It is counted before a subscription is answered: whoever publishes after that
  // answer finds it.
  uint32_t subscribed_workers() const { return subscribed_workers_.load(std::memory_order_acquire); }
  void count_subscribed_worker(bool one_more) {
    one_more ? subscribed_workers_.fetch_add(1) : subscribed_workers_.fetch_sub(1);
  }

  uint32_t tracking_clients() const { return tracking_clients_.load(); }
  void count_tracking_client(bool one_more) { one_more ? ++tracking_clients_ : --tracking_clients_; }

 private:
  Node* const node_;
  std::vector<ClientHost*> hosts_;
  std::vector<Mailbox*> mailboxes_;
  ConnectionPlacement placement_;
  RemoteSubscribers* remote_subscribers_ = nullptr;
  SubscriberCensus subscriber_census_;
  acl::DenialLog denials_;
  AuditLog audit_;
  ClientMistakes mistakes_;
  ConnectedHosts sentinel_hosts_;
  alignas(64) std::atomic<uint64_t> next_client_id_{1};
  std::array<std::atomic<uint64_t>, kCommandLogKinds> next_log_ids_{};
  std::atomic<uint32_t> clients_{0};
  std::atomic<uint64_t> client_memory_{0};
  Counters counters_;
  MemoryLedger ledger_;
  const std::shared_ptr<scripting::ScriptMemory> script_memory_ = std::make_shared<scripting::ScriptMemory>();
  // Every PUBLISH looks at it: not beside what changes all the time.
  alignas(64) std::atomic<uint32_t> subscribed_workers_{0};
  std::atomic<uint32_t> tracking_clients_{0};
};

}  // namespace capstan
