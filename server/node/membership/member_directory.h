// What gossip knows about each node, this one included; empty on a single node. GossipService publishes it, and any
// thread may read it, off the path of commands.
#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>

#include "cluster/membership/swim.h"
#include "server/node/membership/announcement.h"

namespace capstan {

struct MemberView {
  cluster::Health health = cluster::Health::kAlive;
  Announcement announcement;
  bool linked = false;
  int64_t round_trip_us = 0;  // 0: no link, or not measured yet
  std::string relay;          // that carries the link; empty: none
};

struct GossipTraffic {
  uint64_t messages_sent = 0;
  uint64_t messages_received = 0;
  uint64_t bytes_sent = 0;
};

class MemberDirectory {
 public:
  struct Snapshot {
    std::map<std::string, MemberView, std::less<>> members;
    GossipTraffic traffic;
    cluster::Swim::Counters counters;

    // An unknown node has the default view.
    const MemberView& find(std::string_view name) const {
      static const MemberView unknown;
      const auto found = members.find(name);
      return found == members.end() ? unknown : found->second;
    }
  };

  MemberView find(std::string_view name) const { return snapshot()->find(name); }
  std::shared_ptr<const Snapshot> snapshot() const {
    const std::lock_guard lock(mutex_);
    return snapshot_;
  }
  void publish(std::shared_ptr<const Snapshot> next) {
    const std::lock_guard lock(mutex_);
    snapshot_ = std::move(next);
  }

 private:
  mutable std::mutex mutex_;
  std::shared_ptr<const Snapshot> snapshot_ = std::make_shared<const Snapshot>();
};

}  // namespace capstan
