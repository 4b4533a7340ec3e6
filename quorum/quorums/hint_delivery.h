// A fallback node's side of hinted handoff. It offers its hints to each connected home replica, learns how far that
// replica's logs go, and sends what follows. The coordinator takes no part, so it may be dead. No I/O.
#pragma once

#include <functional>
#include <vector>

#include "quorum/quorums/hint_messages.h"
#include "quorum/quorums/preference_list.h"

namespace capstan {

class HintDelivery {
 public:
  struct Host {
    // The last stored record of each log.
    std::function<Clock()> stored;
    // Returns consecutive records from `first` on, until they reach max_bytes.
    std::function<RecordRun(Dot first, uint64_t max_bytes)> read;
    std::function<void(NodeIndex, const Clock&)> send_offer;
    std::function<void(NodeIndex, const RecordRun&)> send_records;
  };

  HintDelivery(const PreferenceList& nodes, Host host) : nodes_(nodes), host_(std::move(host)), homes_(nodes.homes()) {}

  // Call it regularly while hints are stored.
  void flush(int64_t now_ms);
  void receive_position(NodeIndex from, const Clock& held);
  void link_changed(NodeIndex node) { homes_[node] = {}; }
  void nodes_changed() { homes_.assign(nodes_.homes(), Home()); }

  // How far a connected home replica's logs go.
  const Clock& held_by(NodeIndex node) const { return homes_[node].held; }
  // Every home replica has these records, though perhaps not on its disk yet.
  Clock delivered() const;

 private:
  struct Home {
    Clock held;
    bool awaits_position = false;
    int64_t next_offer_ms = INT64_MIN;
  };

  const PreferenceList& nodes_;
  const Host host_;
  std::vector<Home> homes_;  // by node
};

}  // namespace capstan
