// Carries change notices (change_notices.h) from this worker's shards to the workers and nodes with tracking clients.
//
//   tracking 1 <shard> on|off             the sender has tracking clients, or no longer
//   tracking 1 <shard> notices <bytes>
//
// A subscription takes the same path as the shard's forwarded commands, so it arrives before the reads that need it.
// It ends with its link. Belongs to the worker.
#pragma once

#include "server/execution/executor_host.h"

namespace capstan {

inline constexpr std::string_view kTrackingMessage = "tracking";

class Shard;

class TrackingRelay {
 public:
  // The references outlive the relay.
  TrackingRelay(ClientHost& host, PeerTransport& peers) : host_(host), peers_(peers) {}

  // Subscribes while the node has tracking clients, and passes on the notices so far.
  void poll();
  // Precondition: the message has at least four words, and the shard is this worker's.
  void receive(unsigned node, ShardId shard, std::span<const std::string_view> words);
  // Subscribes to a shard that has opened since the start.
  void shard_opened(Shard& shard);
  // The link to the node has come up or gone down.
  void link_changed(unsigned node);
  // On every node. For a change of what this worker's shards return that is not a record.
  void invalidate_all_caches();

 private:
  void update_subscriptions();
  void send_subscriptions(unsigned node);
  void send(unsigned node, ShardId shard, std::initializer_list<std::string_view> words);
  void distribute(std::string notices);

  ClientHost& host_;
  PeerTransport& peers_;
  bool subscribed_ = false;
  std::vector<unsigned> nodes_;  // that have ever been connected
};

}  // namespace capstan
