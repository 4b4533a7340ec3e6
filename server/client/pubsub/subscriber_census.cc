#include "server/client/pubsub/subscriber_census.h"

#include <mutex>

namespace capstan {

void SubscriberCensus::add(TopicKind kind, std::string_view name, int64_t change) {
  if (change == 0) return;
  const std::scoped_lock lock(mutex_);
  auto& topics = subscribers_[static_cast<size_t>(kind)];
  const auto topic = topics.try_emplace(std::string(name)).first;
  if ((topic->second += change) == 0) topics.erase(topic);
}

size_t SubscriberCensus::receivers(std::string_view channel, bool sharded) const {
  const std::shared_lock lock(mutex_);
  const auto& channels = subscribers_[static_cast<size_t>(sharded ? TopicKind::kShardChannel : TopicKind::kChannel)];
  const auto found = channels.find(absl::string_view(channel.data(), channel.size()));
  int64_t count = found == channels.end() ? 0 : found->second;
  if (sharded) return static_cast<size_t>(count);
  for (const auto& [pattern, subscribers] : subscribers_[static_cast<size_t>(TopicKind::kPattern)]) {
    if (means_channel(pattern, channel)) count += subscribers;
  }
  return static_cast<size_t>(count);
}

}  // namespace capstan
