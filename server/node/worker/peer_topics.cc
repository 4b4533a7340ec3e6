#include "server/node/worker/peer_topics.h"

#include <algorithm>
#include <utility>

namespace capstan {

void PeerTopics::begin_list() {
  complete_ = false;
  for (auto& topics : topics_) {
    for (auto& [name, topic] : topics) topic.listed = false;
  }
}

void PeerTopics::end_list() {
  complete_ = true;
  for (size_t kind = 0; kind < kTopicKinds; ++kind) {
    absl::erase_if(topics_[kind], [](const auto& topic) { return !topic.second.listed; });
    absl::erase_if(missed_[kind], [&](const auto& miss) { return !topics_[kind].contains(miss.first); });
  }
}

bool PeerTopics::add(TopicKind kind, std::string_view name) {
  const auto [topic, added] = topics_[static_cast<size_t>(kind)].try_emplace(std::string(name));
  topic->second.listed = true;
  return added;
}

void PeerTopics::remove(TopicKind kind, std::string_view name) {
  topics_[static_cast<size_t>(kind)].erase(table_key(name));
  missed_[static_cast<size_t>(kind)].erase(table_key(name));
}

int64_t PeerTopics::set_subscribers(TopicKind kind, std::string_view name, uint32_t subscribers) {
  auto& topics = topics_[static_cast<size_t>(kind)];
  const auto topic = topics.find(table_key(name));
  return topic == topics.end() ? 0 : int64_t{subscribers} - std::exchange(topic->second.subscribers, subscribers);
}

void PeerTopics::clear_subscribers(absl::FunctionRef<void(TopicKind, std::string_view, int64_t)> report) {
  for (size_t kind = 0; kind < kTopicKinds; ++kind) {
    for (auto& [name, topic] : topics_[kind])
      report(static_cast<TopicKind>(kind), name, -int64_t{std::exchange(topic.subscribers, 0)});
  }
}

void PeerTopics::for_each_match(const Publication& publication,
                                absl::FunctionRef<void(TopicKind, std::string_view, Known&)> f) {
  const TopicKind kind = publication.sharded ? TopicKind::kShardChannel : TopicKind::kChannel;
  auto& channels = topics_[static_cast<size_t>(kind)];
  if (const auto found = channels.find(table_key(publication.channel)); found != channels.end())
    f(kind, found->first, found->second);
  if (publication.sharded) return;
  for (auto& [pattern, topic] : topics_[static_cast<size_t>(TopicKind::kPattern)]) {
    if (means_channel(pattern, publication.channel)) f(TopicKind::kPattern, pattern, topic);
  }
}

bool PeerTopics::covers(const Publication& publication) {
  bool any = false;
  for_each_match(publication, [&any](TopicKind, std::string_view, Known&) { any = true; });
  return any;
}

size_t PeerTopics::note_sent(const Publication& publication, uint64_t position, int64_t now_ms) {
  size_t subscribers = 0;
  for_each_match(publication, [&](TopicKind, std::string_view, Known& topic) {
    topic.sent_position = position;
    topic.sent_ms = now_ms;
    subscribers += topic.subscribers;
  });
  return subscribers;
}

void PeerTopics::note_missed(const Publication& publication, int64_t now_ms) {
  for_each_match(publication, [&](TopicKind kind, std::string_view name, Known&) { note_missed(kind, name, now_ms); });
}

void PeerTopics::note_missed(TopicKind kind, std::string_view name, int64_t published_ms) {
  Miss& miss = missed_[static_cast<size_t>(kind)][table_key(name)];
  miss = {std::max(miss.published_ms, published_ms), false};
  any_unvisited_ = true;
}

void PeerTopics::link_lost(uint64_t confirmed) {
  complete_ = false;
  for (size_t kind = 0; kind < kTopicKinds; ++kind) {
    for (const auto& [name, topic] : topics_[kind]) {
      if (topic.sent_position > confirmed) note_missed(static_cast<TopicKind>(kind), name, topic.sent_ms);
    }
  }
}

void PeerTopics::take_missed(uint64_t position, MissedTopic report) {
  for (size_t kind = 0; kind < kTopicKinds; ++kind) {
    if (missed_[kind].empty()) continue;
    for (const auto& [name, miss] : std::exchange(missed_[kind], {})) {
      Known& topic = topics_[kind].at(name);
      topic.sent_position = position;
      topic.sent_ms = std::max(topic.sent_ms, miss.published_ms);
      report(static_cast<TopicKind>(kind), name, miss.published_ms);
    }
  }
}

void PeerTopics::visit_newly_missed(MissedTopic report) {
  if (!std::exchange(any_unvisited_, false)) return;
  for (size_t kind = 0; kind < kTopicKinds; ++kind) {
    for (auto& [name, miss] : missed_[kind]) {
      if (!std::exchange(miss.visited, true)) report(static_cast<TopicKind>(kind), name, miss.published_ms);
    }
  }
}

}  // namespace capstan
