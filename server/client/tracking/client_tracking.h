// CLIENT TRACKING for the connections of one worker. A read is registered before it is sent to its shard, so the notice
// of any later change (change_notices.h) finds it.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <atomic>
#include <map>
#include <set>
#include <unordered_map>

#include "server/client/session.h"
#include "server/client/tracking/invalidation_queue.h"
#include "server/client/tracking/tracking_relay.h"
#include "server/client/tracking/tracking_table.h"
#include "server/stats/counters.h"

namespace capstan {

struct TrackingOptions {
  bool broadcast = false;
  bool opt_in = false;
  bool opt_out = false;
  bool no_loop = false;
  TrackingRedirect redirect;
};

struct TrackedClient {
  explicit TrackedClient(Connection& connection) : invalidations(connection) {}
  // For CLIENT LIST.
  std::string flag_letters() const {
    return std::string(broken_redirect ? "tR" : "t") + (options.broadcast ? "B" : "");
  }

  TrackingOptions options;
  std::set<std::string> prefixes;
  bool caching_called = false;  // CLIENT CACHING precedes the next command
  bool broken_redirect = false;
  bool tracks_scripts = false;
  Readers cached = 0;  // the levels of its reads since everything was last invalidated
  InvalidationQueue invalidations;
};

inline int64_t redirect_id(const TrackedClient* client) {
  return client == nullptr ? -1 : static_cast<int64_t>(client->options.redirect.public_id);
}

class ClientTracking {
 public:
  struct Totals {
    uint64_t keys = 0;
    uint64_t items = 0;
    uint64_t prefixes = 0;
    uint64_t bytes = 0;
  };

  // The references outlive the object.
  ClientTracking(ClientHost& host, PeerTransport& peers) : host_(host), relay_(host, peers) {}

  TrackingRelay& relay() { return relay_; }
  // Any thread may call these two.
  bool has_clients() const { return has_clients_.load(); }
  Totals node_totals() const;
  size_t memory_bytes() const { return table_.memory_bytes(); }

  // Replaces the options and adds the prefixes. Every worker's relay must poll before the session's next read.
  void enable(Session& session, const TrackingOptions& options, const std::vector<std::string>& prefixes);
  void disable(Session& session);
  // Returns nullptr if the client does not track.
  TrackedClient* find(uint64_t client);

  // Precondition of both: the session has the flag kTracking. `spec` is nullptr for an unknown command.
  void before_command(Session& session, const CommandSpec& spec, std::span<const std::string_view> words, Level level);
  void after_command(const Session& session, const CommandSpec* spec);

  void receive(std::string_view notices);
  void redirect_broke(uint64_t client, uint64_t target);
  // Sends the invalidations. Call it once per loop iteration, after records were applied and replies released.
  void end_turn();

 private:
  void track_command(Session& session, const CommandSpec& spec, std::span<const std::string_view> words, Level level);
  void track_script_read(const ChangeNotice& notice);
  void track_key(uint64_t client, std::string_view key, Readers readers);
  InvalidationQueue& queue_of(uint64_t client);
  void invalidate_readers(const ChangeNotice& notice);
  void invalidate_prefixes(const ChangeNotice& notice);
  void invalidate_everything(const ChangeNotice& notice);
  void limit_table();
  void publish_totals();

  ClientHost& host_;
  TrackingRelay relay_;
  std::unordered_map<uint64_t, TrackedClient> clients_;
  TrackingTable table_;
  std::map<std::string, std::set<uint64_t>, std::less<>> prefixes_;  // their BCAST clients
  absl::flat_hash_set<uint64_t> to_deliver_;
  std::atomic<bool> has_clients_{false};
  Counter key_count_;
  Counter item_count_;
  Counter prefix_count_;
  Counter byte_count_;
};

}  // namespace capstan
