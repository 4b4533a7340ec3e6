// Recognises a message that another leader has published before. It remembers the last position of the recent streams.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <utility>

#include "server/eval/event.h"

namespace capstan {

class DuplicateFilter {
 public:
  // Returns false if this message, or a later one of its stream, has passed before.
  bool passes(const MessageId& id) {
    constexpr size_t kStreams = 50'000;
    if (id.stream == 0) return true;
    if (newer_.size() >= kStreams) older_ = std::exchange(newer_, {});
    const auto [last, is_added] = newer_.try_emplace(id.stream, 0);
    if (is_added && older_.contains(id.stream)) last->second = older_[id.stream];
    if (id.position <= last->second) return false;
    last->second = id.position;
    return true;
  }

 private:
  absl::flat_hash_map<uint64_t, uint64_t> newer_;
  absl::flat_hash_map<uint64_t, uint64_t> older_;
};

}  // namespace capstan
