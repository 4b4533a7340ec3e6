#include "server/node/sentinel/subscriber_counts.h"

#include <memory>
#include <utility>

#include "cluster/net/words.h"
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

template <typename Body>
void write_subscribers_message(resp::OutputBuffer& out, std::string_view verb, unsigned worker, uint64_t id,
                               const Body& body) {
  MessageWriter message(out);
  message.word(kSubscribersMessage);
  message.word("1");
  message.word(verb);
  message.number(worker);
  message.number(id);
  message.value(body);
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

// Ids differ between starts, so a late answer never matches a new request.
SubscriberCounts::SubscriberCounts(Worker& worker) : worker_(worker), last_id_(worker.host().random()) {}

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
  const Peers* const peers = worker_.node().peers();
  if (peers == nullptr || peers->compatibility().version() < kQuorumProtocol)
    return count_on_node(query, std::move(done));
  count_on_node(query, [this, query, report = std::move(done)](const Counts& own) {
    ask_peers(query, {{}, worker_.monotonic_now_ms() + worker_.settings().strong_timeout_ms, own, report});
  });
}

void SubscriberCounts::ask_peers(const Query& query, Request request) {
  const uint64_t id = ++last_id_;
  for (const cluster::Node& node : worker_.settings().cluster->all) {
    resp::OutputBuffer* const out = worker_.executor().shards().to_node(node.name);
    if (out == nullptr || !request.waiting_for.insert(node.name).second) continue;
    write_subscribers_message(*out, "ask", worker_.index(), id, query);
  }
  if (request.waiting_for.empty()) return request.done(request.counts);
  requests_.emplace(id, std::move(request));
}

Result<> SubscriberCounts::receive(const std::string& node, std::span<const std::string_view> words) {
  const auto malformed = [] { return Error{ErrorCode::kInvalid, "a malformed message about subscribers"}; };
  WordReader in(words.subspan(2));
  const std::string_view verb = in.next();
  const auto asker = in.number<unsigned>();
  const auto id = in.number<uint64_t>();
  if (verb == "ask") {
    const auto query = in.value<Query>();
    if (!in.ok()) return malformed();
    count_on_node(query, [this, node, asker, id](const Counts& own) {
      if (resp::OutputBuffer* const out = worker_.executor().shards().to_node(node))
        write_subscribers_message(*out, "answer", asker, id, own);
    });
    return {};
  }
  auto counts = in.value<Counts>();
  if (verb != "answer" || !in.ok() || asker >= worker_.node().workers()) return malformed();
  worker_.post(asker, [id, node, answer = std::move(counts)](Worker& worker) {
    worker.subscriber_counts().take_answer(id, node, answer);
  });
  return {};
}

void SubscriberCounts::take_answer(uint64_t id, const std::string& node, const Counts& counts) {
  const auto found = requests_.find(id);
  if (found == requests_.end() || found->second.waiting_for.erase(node) == 0) return;
  found->second.counts.add(counts);
  if (found->second.waiting_for.empty()) finish(id);
}

void SubscriberCounts::tick() {
  const auto lost = [this](const std::string& node) {
    return worker_.executor().shards().to_node(node) == nullptr ||
           worker_.node().members().find(node).health == cluster::Health::kDead;
  };
  for (auto next = requests_.begin(); next != requests_.end();) {
    auto& [id, request] = *next++;
    std::erase_if(request.waiting_for, lost);
    if (request.waiting_for.empty() || worker_.monotonic_now_ms() >= request.deadline_ms) finish(id);
  }
}

void SubscriberCounts::finish(uint64_t id) {
  const auto entry = requests_.extract(id);
  entry.mapped().done(entry.mapped().counts);
}

}  // namespace capstan
