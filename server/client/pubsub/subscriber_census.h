// The number of subscribers of each topic, on all workers of this node and on the nodes that it is connected to. A
// PUBLISH whose message leaves with a record, as in a script, takes its reply from here. Any thread may use it.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <array>
#include <shared_mutex>
#include <string>
#include <string_view>

#include "server/client/pubsub/subscriptions.h"

namespace capstan {

class SubscriberCensus {
 public:
  // A negative `change` must not exceed what was added.
  void add(TopicKind kind, std::string_view name, int64_t change);
  // A subscriber counts once for each of its topics that match.
  size_t receivers(std::string_view channel, bool sharded) const;

 private:
  mutable std::shared_mutex mutex_;
  std::array<absl::flat_hash_map<std::string, int64_t>, kTopicKinds> subscribers_;
};

}  // namespace capstan
