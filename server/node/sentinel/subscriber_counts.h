// Counts subscribers by channel or pattern for PUBSUB, on one node or on all connected nodes.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <span>
#include <string>

#include "base/bytes.h"
#include "base/result.h"
#include "server/client/pubsub/subscriptions.h"

namespace capstan {

class Worker;

inline constexpr std::string_view kSubscribersMessage = "subscribers";

struct SubscriberQuery {
  TopicKind kind = TopicKind::kChannel;
  bool by_name = false;
  std::set<std::string> words;  // the names; otherwise a pattern, or nothing for all topics

  void encode(Encoder& out) const;
  static SubscriberQuery decode(Decoder& in);
};

struct SubscriberCounts {
  using Done = std::function<void(const SubscriberCounts&)>;

  std::map<std::string, uint64_t> by_topic;  // only topics with subscribers

  void add(const SubscriberCounts& other);
  void encode(Encoder& out) const;
  static SubscriberCounts decode(Decoder& in);
};

// Both call `done` once, on that worker, after they have returned.
void count_node_subscribers(Worker& worker, const SubscriberQuery& query, SubscriberCounts::Done done);
// Leaves out nodes that disconnect, are declared dead or do not answer within strong-timeout.
void count_cluster_subscribers(Worker& worker, const SubscriberQuery& query, SubscriberCounts::Done done);

// On worker 0: a kSubscribersMessage from another node.
Result<> receive_subscribers_message(Worker& first, const std::string& node, std::span<const std::string_view> words);

}  // namespace capstan
