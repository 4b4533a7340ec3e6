// Counts subscribers by channel or pattern for PUBSUB, on one node or on all connected nodes. Belongs to a worker.
//   subscribers 1 ask <worker> <id> <query>
//   subscribers 1 answer <worker> <id> <counts>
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
  Result<> receive(const std::string& node, std::span<const std::string_view> words);
  // Several times a second.
  void tick();

 private:
  struct Request {
    std::set<std::string> waiting_for;  // nodes
    int64_t deadline_ms = 0;
    Counts counts;
    Done done;
  };

  void ask_peers(const Query& query, Request request);
  void take_answer(uint64_t id, const std::string& node, const Counts& counts);
  void finish(uint64_t id);

  Worker& worker_;
  uint64_t last_id_;
  std::map<uint64_t, Request> requests_;
};

}  // namespace capstan
