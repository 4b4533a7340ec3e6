// Publish/subscribe on one worker. A subscription belongs to the worker of its connection. A publication goes to every
// worker that has subscribers, and through worker 0 to the other nodes. The messages of one worker stay in order.
//
// Every receiver confirms a publication. The command that caused it is answered only then, which orders it before the
// client's later commands and slows a client that publishes faster than the receivers can take.
#pragma once

#include <atomic>
#include <map>
#include <span>
#include <utility>
#include <vector>

#include "server/client/pubsub/delivery.h"
#include "server/client/pubsub/duplicate_filter.h"
#include "server/client/pubsub/fan_out.h"
#include "server/client/pubsub/subscriptions.h"
#include "server/client/session.h"
#include "server/eval/event.h"

namespace capstan {

// A connection has subscribed to a topic, or has stopped listening to it.
struct TopicChange {
  TopicKind kind;
  std::string name;
  bool added;
};

// The other nodes of a cluster. Belongs to worker 0.
class RemoteSubscribers {
 public:
  virtual Published send(std::span<const Publication> publications) = 0;
  // The delivery ends when the other nodes know the added topics.
  virtual PendingDelivery announce(std::span<const TopicChange> changes) = 0;

 protected:
  ~RemoteSubscribers() = default;
};

class PubSub {
 public:
  enum class Reach : uint8_t { kNode, kCluster };

  PubSub(ClientHost& host, unsigned workers);

  // --- subscriptions
  const Subscriptions& subscriptions() const { return subscriptions_; }
  // False: it listened to that already. Call announce() after the last one of a command.
  bool subscribe(Connection& connection, TopicKind kind, std::string_view name);
  // When the delivery has ended, publications on any node reach the new subscriptions.
  PendingDelivery announce();
  // False: it did not.
  bool unsubscribe(Connection& connection, TopicKind kind, std::string_view name);
  // The names that it listened to, in no order.
  std::vector<std::string> unsubscribe_all(Connection& connection, TopicKind kind);
  void unsubscribe_all(Connection& connection);
  // Closes the topic's subscribers that have been listening since the message was published (monotonic clock).
  void disconnect_for_missed(TopicKind kind, std::string_view name, int64_t published_ms);

  // --- publications
  // Other workers of the node have subscribers.
  bool others_subscribe() const;
  // Flow control for PUBLISH. Stalls the connection and returns false while too much is unconfirmed.
  bool admit_publisher(Connection& connection, size_t message_bytes);
  // Even without publications, the delivery ends after those of this worker's earlier ones on this node.
  Published publish(std::span<const Publication> publications, Reach reach);
  // How many subscribers of the cluster a message would reach now.
  size_t count_receivers(std::string_view channel, bool sharded) const;
  // Answers a PUBLISH whose reply has a place, once its delivery has ended.
  void reply_receivers(const Published& published, const ReplyAddress& to);
  // Keyspace notifications and the messages of scripts. Notifications that this node's notify-keyspace-events names are
  // for all nodes, and any others for the nodes whose own setting names them.
  PendingDelivery publish_events(std::span<const Event> events);
  // Takes another node's notify-keyspace-events.
  void set_peer_events(unsigned node, uint32_t flags);
  uint32_t wanted_event_classes() const;
  FanOut& fan_out() { return fan_out_; }

 private:
  class Batch;
  // Publications on their way to another worker.
  struct Backlog {
    size_t bytes = 0;
    bool overflowed = false;
  };

  bool has_subscribers() const { return has_subscribers_.load(std::memory_order_acquire); }  // any thread
  void note_change(const Session& session, TopicKind kind, std::string_view name, bool added);
  void note_subscriptions(Session& session);
  void disconnect_all_for_overflow();
  Published publish_here(std::span<const Publication> publications);
  void send_to_worker(unsigned worker, const std::shared_ptr<const Batch>& batch, PendingDelivery& delivery);
  void end_backlog(unsigned worker, size_t bytes);
  template <typename Request>
  void ask_relay(size_t bytes, PendingDelivery& delivery, Request request);
  void await_delivery(const PendingDelivery& other, size_t bytes, PendingDelivery& delivery);
  void release(size_t bytes);

  ClientHost& host_;
  Subscriptions subscriptions_;
  DuplicateFilter duplicates_;
  FanOut fan_out_;
  std::vector<TopicChange> changes_;          // not announced yet
  std::map<unsigned, uint32_t> peer_events_;  // by node
  std::vector<Backlog> backlogs_;             // by worker
  size_t unconfirmed_bytes_ = 0;              // summed over the other workers and the relay
  std::vector<uint64_t> waiting_publishers_;
  alignas(64) std::atomic<bool> has_subscribers_{false};
};

}  // namespace capstan
