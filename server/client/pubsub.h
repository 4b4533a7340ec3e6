// Publish/subscribe on one worker. A subscription belongs to the worker of its connection, and a publication goes to
// every worker that has subscribers. The messages of one publisher stay in order.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <span>
#include <utility>

#include "server/client/session.h"
#include "server/client/subscriptions.h"
#include "server/eval/event.h"

namespace capstan {

class PubSub {
 public:
  // Sends a publication to the other nodes.
  using Broadcast = std::function<void(const Publication&)>;

  PubSub(ClientHost& host, Broadcast broadcast) : host_(host), broadcast_(std::move(broadcast)) {}

  const Subscriptions& subscriptions() const { return subscriptions_; }
  // False: it listened to that already.
  bool subscribe(Connection& connection, TopicKind kind, std::string_view name);
  // False: it did not.
  bool unsubscribe(Connection& connection, TopicKind kind, std::string_view name);
  // The names that it listened to, in no order.
  std::vector<std::string> unsubscribe_all(Connection& connection, TopicKind kind);
  void unsubscribe_all(Connection& connection);

  // Other workers of the node have subscribers.
  bool others_subscribe() const;
  // To this worker's subscribers, at once. How many messages that were.
  size_t publish_here(const Publication& publication);
  // To all subscribers of the node. done gets the number of messages, on this worker and not before this returns.
  void publish(const Publication& publication, absl::AnyInvocable<void(size_t)> done);
  // To the other nodes that are connected, if there are any.
  void publish_elsewhere(const Publication& publication) { broadcast_(publication); }
  // Keyspace notifications. Those that this node's notify-keyspace-events names go to all nodes, and any others to the
  // nodes whose own setting names them.
  void publish_events(std::span<const Event> events);
  // Takes another node's notify-keyspace-events.
  void set_peer_events(unsigned node, uint32_t flags);
  uint32_t wanted_event_classes() const;
  // What was published on another node: to all subscribers of this one. Called on one of its workers, for all
  // publications of a publisher on the same one.
  void deliver_publication(std::string_view channel, std::string_view message, bool sharded);

 private:
  bool has_subscribers() const { return has_subscribers_.load(std::memory_order_acquire); }  // any thread
  void note_subscriptions(Session& session);
  void publish_event(const Event& event, uint32_t channel_flag);

  ClientHost& host_;
  const Broadcast broadcast_;
  Subscriptions subscriptions_;
  std::map<unsigned, uint32_t> peer_events_;  // by node
  alignas(64) std::atomic<bool> has_subscribers_{false};
};

}  // namespace capstan
