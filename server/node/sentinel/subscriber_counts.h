// Counts subscribers by channel or pattern for PUBSUB, on one node or on all connected nodes. Belongs to a worker.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "server/client/pubsub/subscriptions.h"
#include "server/node/node_poll.h"

namespace capstan {

class Worker;

inline constexpr std::string_view kSubscribersMessage = "subscribers";

class SubscriberCounts {
 public:
  struct Query {
    TopicKind kind = TopicKind::kChannel;
    bool by_name = false;
    std::set<std::string> words;  // the names; otherwise a pattern, or nothing for all topics

    void encode(Encoder& out) const;
    static Query decode(Decoder& in);
  };
  struct Counts {
    std::map<std::string, uint64_t> by_topic;  // only topics with subscribers

    void add(const Counts& other);
    void encode(Encoder& out) const;
    static Counts decode(Decoder& in);
  };
  using Done = std::function<void(const Counts&)>;

  explicit SubscriberCounts(Worker& worker);

  // Both call `done` once, on this worker, after they have returned.
  void count_on_node(const Query& query, Done done);
  // Leaves out nodes that disconnect, are declared dead or do not answer within strong-timeout.
  void count_in_cluster(const Query& query, Done done);

  // On worker 0: a message from another node.
  Result<> receive(const std::string& node, std::span<const std::string_view> words) {
    return poll_.receive(node, words);
  }
  // Several times a second.
  void tick() { poll_.tick(); }

 private:
  NodePoll::Protocol protocol();

  Worker& worker_;
  NodePoll poll_;
};

}  // namespace capstan
