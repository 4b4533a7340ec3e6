// The clients whose connections have more unsent replies than their part of the share (client/reply_backlog.h). Their
// requests wait, on every worker and node that has some, until the connection says that the client has read. A pause
// ends by itself unless it is renewed, because that message can be lost. Belongs to the worker.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <vector>

#include "server/execution/task.h"

namespace capstan {

class PausedClients {
 public:
  // A node that has been told of a pause, and the shard that the message named.
  using Receiver = std::pair<unsigned, ShardId>;

  bool empty() const { return pauses_.empty(); }
  bool contains(uint64_t client) const { return pauses_.contains(client); }

  void pause(uint64_t client, int64_t now_ms) { pauses_[client].since_ms = now_ms; }
  // Precondition of both: contains() the client.
  void add_receiver(uint64_t client, Receiver receiver) { add_once(pauses_.at(client).receivers, receiver); }
  void wait(const ClientShard& key) { add_once(pauses_.at(key.client).queues, key); }

  // Returns the nodes that must be told.
  std::vector<Receiver> resume(uint64_t client) {
    auto ended = pauses_.extract(client);
    if (!ended) return {};
    resumed_.insert(resumed_.end(), ended.mapped().queues.begin(), ended.mapped().queues.end());
    return std::move(ended.mapped().receivers);
  }
  void end_pauses_before(int64_t ms) {
    std::vector<uint64_t> clients;
    for (const auto& [client, pause] : pauses_) {
      if (pause.since_ms < ms) clients.push_back(client);
    }
    std::ranges::sort(clients);  // the hash table's order differs from run to run
    for (const uint64_t client : clients) resume(client);
  }

  // The queues that have waited for a pause which has ended.
  bool has_resumed() const { return !resumed_.empty(); }
  std::vector<ClientShard> take_resumed() { return std::exchange(resumed_, {}); }

 private:
  struct Pause {
    int64_t since_ms = 0;
    std::vector<ClientShard> queues;
    std::vector<Receiver> receivers;
  };

  template <typename T>
  static void add_once(std::vector<T>& all, const T& one) {
    if (!std::ranges::contains(all, one)) all.push_back(one);
  }

  absl::flat_hash_map<uint64_t, Pause> pauses_;
  std::vector<ClientShard> resumed_;
};

}  // namespace capstan
