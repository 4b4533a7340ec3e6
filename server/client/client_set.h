// The listeners and connections of one worker. It accepts clients, and tracks the connections that the event loop has
// to serve: those with input, with output, with output that waits for a sync, and those that have closed.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <memory>
#include <span>
#include <vector>

#include "server/client/client_eviction.h"
#include "server/client/client_reserve.h"
#include "server/client/client_shares.h"
#include "server/client/connection.h"
#include "server/client/departure_watch.h"
#include "server/client/dispatcher.h"
#include "server/client/promotion_notices.h"

namespace capstan {

class ClientSet {
 public:
  explicit ClientSet(ClientHost& host);
  ClientSet(const ClientSet&) = delete;
  ~ClientSet();
  // At the end of the worker, while the other parts still exist.
  void destroy_connections() { connections_.clear(); }

  // These two take the descriptor over.
  void listen_on(int descriptor, ClientPort port);
  Connection* add(int descriptor, ClientPort port = {});
  // As add(), but the socket stays with the gateway.
  Connection* add_for(Gateway& gateway, int descriptor);
  // These three skip connections that have closed.
  Connection* find_by_public_id(uint64_t id);
  Connection* find(uint64_t client);
  template <typename F>
  void for_each(F f) {
    for (auto& [id, connection] : connections_) {
      if (!connection->dead()) f(*connection);
    }
  }
  // CLIENT PAUSE; until_ms 0 ends it.
  void pause(int64_t until_ms, bool all);
  // Has every postponed connection try its command again.
  void resume_postponed();
  // At shutdown: no new connections and commands are taken.
  void stop_accepting();

  // --- for connections
  // Has new output: send at the end of the turn.
  void list_output(Connection& connection) {
    if (connection.listed) return;
    connection.listed = true;
    with_output_.push_back(&connection);
  }
  // May take commands again: from the next turn on.
  void resume_later(Connection& connection);
  // Is dead: freed at the end of the turn.
  void retire(Connection& connection);
  // Room in the receive buffer that all connections of the worker share; what was received there is processed together
  // with what other connections receive in this turn.
  std::span<char> receive_room();
  void add_received(Connection& connection, size_t bytes);
  ClientEviction& eviction() { return eviction_; }
  ClientShares& shares() { return shares_; }
  ClientReserve& reserve() { return reserve_; }
  PromotionNotices& promotions() { return promotions_; }
  DepartureWatch& departures() { return departures_; }
  HandshakeQueue& handshakes() { return handshakes_; }
  // Of all connections. The figure for small ones is up to a second old.
  uint64_t memory_bytes() const { return eviction_.counted_bytes() + uncounted_bytes_; }
  // For one reply at a time that cannot be written in place.
  resp::OutputBuffer& reply_scratch() { return reply_scratch_; }

  // --- for the event loop, in this order
  void process_received();
  void resume_connections();
  // Sends the held output that needed the journals synced up to this point.
  void release(SyncPoint synced);
  // Sends the new output. With `needs_sync`, it holds all of it until the journal is synced up to `written`. Returns
  // true if a connection has asked for a sync of all journals, and so waits for `next_round`.
  bool send(lmdb_store::Position written, bool needs_sync, uint64_t next_round);
  bool has_work() const;
  void free_retired();
  // Several times a second: ends an expired pause, and enforces idle timeouts and memory limits.
  void tick(int64_t now_ms);

 private:
  static void on_accept(evutil_socket_t listener, short, void* self);
  void accept_all(int listener);
  void hand_over(unsigned worker, int descriptor, ClientPort port);
  void take_over(int descriptor, ClientPort port);
  Connection* admit(int descriptor, ClientPort port = {});

  ClientHost& host_;
  ClientEviction eviction_;
  ClientShares shares_;
  ClientReserve reserve_;
  PromotionNotices promotions_;
  DepartureWatch departures_{host_, *this};
  HandshakeQueue handshakes_;
  std::vector<event*> accept_events_;
  absl::flat_hash_map<int, ClientPort> ports_;  // by descriptor
  std::vector<char> receive_buffer_;
  size_t received_bytes_ = 0;  // of it in use
  std::vector<Received> received_;
  resp::OutputBuffer reply_scratch_;
  absl::flat_hash_map<uint64_t, std::unique_ptr<Connection>> connections_;
  std::vector<Connection*> with_output_;
  std::vector<uint64_t> resumable_;
  std::vector<uint64_t> retired_;
  std::vector<Connection*> holding_;  // have output that waits for a sync
  uint64_t uncounted_bytes_ = 0;      // of the connections that ClientEviction does not count
  size_t taken_over_ = 0;             // connections from other workers, in this loop iteration
  int64_t last_check_ms_ = 0;
  int64_t paused_until_ms_ = 0;
};

}  // namespace capstan
