#include "server/node/sentinel/subscriber_counts.h"

#include <memory>
#include <utility>

#include "server/client/pubsub/pubsub.h"
#include "server/node/node.h"
#include "server/node/node_poll.h"
#include "server/node/worker/worker.h"

namespace capstan {
namespace {

constexpr NodePoll kSubscribersPoll{
    kSubscribersMessage, [](std::string_view bytes) { return from_bytes<SubscriberCounts>(bytes).has_value(); }};

SubscriberCounts count_subscribers(const Subscriptions& subscriptions, const SubscriberQuery& query) {
  SubscriberCounts counts;
  if (query.by_name) {
    for (const std::string& name : query.words) {
      if (const Topic* const topic = subscriptions.find(query.kind, name))
        counts.by_topic[name] = topic->subscribers.size();
    }
    return counts;
  }
  subscriptions.for_each_topic(query.kind, [&](const Topic& topic) {
    if (query.words.empty() || means_channel(*query.words.begin(), topic.name))
      counts.by_topic[topic.name] = topic.subscribers.size();
  });
  return counts;
}

}  // namespace

void SubscriberQuery::encode(Encoder& out) const {
  out.u8(static_cast<uint8_t>(kind));
  out.u8(by_name ? 1 : 0);
  for (const std::string& word : words) out.bytes(word);
}

SubscriberQuery SubscriberQuery::decode(Decoder& in) {
  SubscriberQuery query;
  query.kind = static_cast<TopicKind>(in.u8());
  if (static_cast<size_t>(query.kind) >= kTopicKinds) in.fail();
  query.by_name = in.u8() != 0;
  while (in.ok() && !in.done()) query.words.emplace(in.bytes());
  return query;
}

void SubscriberCounts::add(const SubscriberCounts& other) {
  for (const auto& [topic, count] : other.by_topic) by_topic[topic] += count;
}

void SubscriberCounts::encode(Encoder& out) const {
  for (const auto& [topic, count] : by_topic) {
    out.bytes(topic);
    out.varint(count);
  }
}

SubscriberCounts SubscriberCounts::decode(Decoder& in) {
  SubscriberCounts counts;
  while (in.ok() && !in.done()) {
    const std::string topic(in.bytes());
    counts.by_topic[topic] = in.varint();
  }
  return counts;
}

void count_node_subscribers(Worker& worker, const SubscriberQuery& query, SubscriberCounts::Done done) {
  auto parts = std::make_shared<std::vector<SubscriberCounts>>(worker.node().workers());
  worker.on_every_worker(
      [parts, shared = std::make_shared<const SubscriberQuery>(query)](Worker& each) {
        (*parts)[each.index()] = count_subscribers(each.pubsub().subscriptions(), *shared);
      },
      [parts, report = std::move(done)](Worker&) {
        for (size_t i = 1; i < parts->size(); ++i) parts->front().add((*parts)[i]);
        report(parts->front());
      });
}

void count_cluster_subscribers(Worker& worker, const SubscriberQuery& query, SubscriberCounts::Done done) {
  const auto ask_others = [&worker, question = to_bytes(query), report = std::move(done)](const SubscriberCounts& own) {
    const auto add_up = [sum = own, report](const NodePoll::Answers& answers) mutable {
      for (const auto& [node, bytes] : answers) sum.add(from_bytes<SubscriberCounts>(bytes).value());
      report(sum);
    };
    kSubscribersPoll.ask(worker, question, worker.settings().strong_timeout_ms, add_up);
  };
  count_node_subscribers(worker, query, ask_others);
}

Result<> receive_subscribers_message(Worker& first, const std::string& node, std::span<const std::string_view> words) {
  return kSubscribersPoll.receive(first, node, words, [&first](std::string_view bytes, const NodePoll::Reply& reply) {
    const std::optional<SubscriberQuery> query = from_bytes<SubscriberQuery>(bytes);
    if (query) count_node_subscribers(first, *query, [reply](const SubscriberCounts& own) { reply(to_bytes(own)); });
    return query.has_value();
  });
}

}  // namespace capstan
