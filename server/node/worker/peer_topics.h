// The topics that another node has subscribers for, and those of them whose messages it has missed. The topics are
// kept while the link is down. Times are on the monotonic clock; positions are those of ConfirmationWindow.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/flat_hash_map.h>
#include <absl/functional/function_ref.h>

#include <array>

#include "server/client/pubsub/subscriptions.h"

namespace capstan {

// Abseil looks strings up by its own kind of view.
inline absl::string_view table_key(std::string_view name) { return {name.data(), name.size()}; }

class PeerTopics {
 public:
  using MissedTopic = absl::FunctionRef<void(TopicKind, std::string_view name, int64_t published_ms)>;

  // The node lists all its topics on every new link. Those that it does not add again are removed at the end.
  void begin_list();
  void end_list();
  // False between the loss of a link and the end of the next list: the node may have other topics.
  bool complete() const { return complete_; }
  // Returns false if the topic was known.
  bool add(TopicKind kind, std::string_view name);
  void remove(TopicKind kind, std::string_view name);
  // Returns the change. A topic has no subscribers until this is called, and an unknown one gets none.
  int64_t set_subscribers(TopicKind kind, std::string_view name, uint32_t subscribers);
  // Sets them all to 0, and reports each change.
  void clear_subscribers(absl::FunctionRef<void(TopicKind, std::string_view name, int64_t change)> report);

  bool covers(const Publication& publication);
  // The publication arrives unless the link is lost before `position` is confirmed. Returns the number of its
  // subscribers.
  size_t note_sent(const Publication& publication, uint64_t position, int64_t now_ms);
  void note_missed(const Publication& publication, int64_t now_ms);
  void note_missed(TopicKind kind, std::string_view name, int64_t published_ms);
  void link_lost(uint64_t confirmed);

  // For reports on the node's own link. They count as missed again if it is lost before `position` is confirmed.
  void take_missed(uint64_t position, MissedTopic report);
  // For reports through other nodes, which may not arrive: visits each miss once, and keeps it.
  void visit_newly_missed(MissedTopic report);

 private:
  struct Known {
    bool listed = true;  // on the current link
    uint32_t subscribers = 0;
    uint64_t sent_position = 0;
    int64_t sent_ms = 0;
  };
  struct Miss {
    int64_t published_ms = 0;
    bool visited = false;
  };

  void for_each_match(const Publication& publication, absl::FunctionRef<void(TopicKind, std::string_view, Known&)> f);

  std::array<absl::flat_hash_map<std::string, Known>, kTopicKinds> topics_;
  // A subset of topics_. Sorted, so that a simulated run sends the same reports each time.
  std::array<absl::btree_map<std::string, Miss>, kTopicKinds> missed_;
  bool complete_ = false;
  bool any_unvisited_ = false;
};

}  // namespace capstan
