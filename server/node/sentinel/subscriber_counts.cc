#include "server/node/sentinel/subscriber_counts.h"

#include <memory>
#include <utility>

#include "server/node/node.h"

namespace capstan {
namespace {

SubscriberCounts::Counts count_subscribers(const Subscriptions& subscriptions, const SubscriberCounts::Query& query) {
  SubscriberCounts::Counts counts;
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

void SubscriberCounts::Query::encode(Encoder& out) const {
  out.u8(static_cast<uint8_t>(kind));
  out.u8(by_name ? 1 : 0);
  for (const std::string& word : words) out.bytes(word);
}

SubscriberCounts::Query SubscriberCounts::Query::decode(Decoder& in) {
  Query query;
  query.kind = static_cast<TopicKind>(in.u8());
  if (static_cast<size_t>(query.kind) >= kTopicKinds) in.fail();
  query.by_name = in.u8() != 0;
  while (in.ok() && !in.done()) query.words.emplace(in.bytes());
  return query;
}

void SubscriberCounts::Counts::add(const Counts& other) {
  for (const auto& [topic, count] : other.by_topic) by_topic[topic] += count;
}

void SubscriberCounts::Counts::encode(Encoder& out) const {
  for (const auto& [topic, count] : by_topic) {
    out.bytes(topic);
    out.varint(count);
  }
}

SubscriberCounts::Counts SubscriberCounts::Counts::decode(Decoder& in) {
  Counts counts;
  while (in.ok() && !in.done()) {
    const std::string topic(in.bytes());
    counts.by_topic[topic] = in.varint();
  }
  return counts;
}

SubscriberCounts::SubscriberCounts(Worker& worker) : worker_(worker), poll_(worker, protocol()) {}

NodePoll::Protocol SubscriberCounts::protocol() {
  const auto answer = [this](std::string_view bytes, const NodePoll::Reply& reply) {
    const std::optional<Query> query = from_bytes<Query>(bytes);
    if (query) count_on_node(*query, [reply](const Counts& own) { reply(to_bytes(own)); });
    return query.has_value();
  };
  return {kSubscribersMessage, first_version(Capability::kSentinelRequests), answer,
          [](std::string_view bytes) { return from_bytes<Counts>(bytes).has_value(); },
          [](Worker& worker) { return &worker.subscriber_counts().poll_; }};
}

void SubscriberCounts::count_on_node(const Query& query, Done done) {
  auto parts = std::make_shared<std::vector<Counts>>(worker_.node().workers());
  worker_.on_every_worker(
      [parts, shared = std::make_shared<const Query>(query)](Worker& each) {
        (*parts)[each.index()] = count_subscribers(each.pubsub().subscriptions(), *shared);
      },
      [parts, report = std::move(done)](Worker&) {
        for (size_t i = 1; i < parts->size(); ++i) parts->front().add((*parts)[i]);
        report(parts->front());
      });
}

void SubscriberCounts::count_in_cluster(const Query& query, Done done) {
  if (!poll_.can_ask()) return count_on_node(query, std::move(done));
  count_on_node(query, [this, question = to_bytes(query), report = std::move(done)](const Counts& own) {
    poll_.ask(question, worker_.settings().strong_timeout_ms, [sum = own, report](const auto& answers) mutable {
      for (const auto& [node, bytes] : answers) sum.add(from_bytes<Counts>(bytes).value());
      report(sum);
    });
  });
}

}  // namespace capstan
