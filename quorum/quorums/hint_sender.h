// The coordinator's side of a sloppy quorum. For each home replica that is away, the next usable fallback node gets all
// unsettled records, so that a hint always comes with its causes. One batch per node is in flight. No I/O.
#pragma once

#include <functional>
#include <map>
#include <optional>

#include "quorum/quorums/coordinator.h"
#include "quorum/quorums/hint_messages.h"

namespace capstan {

class HintSender {
 public:
  struct Host {
    // Returns records from `first` on, until they reach max_bytes.
    std::function<RecordRun(Dot first, uint64_t max_bytes)> read;
    std::function<void(NodeIndex, const HintBatch&)> send;
  };
  // The records that a fallback node must have to count for a round: those above `settled`, up to `written`.
  struct Backlog {
    QuorumRound round = 0;
    Clock written;
    Clock settled;
  };

  // `first_id` differs at every start.
  HintSender(const PreferenceList& nodes, Host host, uint64_t first_id)
      : nodes_(nodes), host_(std::move(host)), next_id_(first_id) {}

  // Keeps `copies` fallback nodes up to date.
  void flush(uint32_t copies, const Backlog& backlog, int64_t now_ms);
  void receive_result(NodeIndex from, uint64_t id, bool stored);
  void link_changed(NodeIndex node) {
    if (fallbacks_.contains(node)) fallbacks_[node] = {.acknowledged = fallbacks_[node].acknowledged};
  }
  void nodes_changed() { fallbacks_.clear(); }

  // How many fallback nodes have stored the round; and how many have or still may.
  uint32_t acknowledgements(QuorumRound round) const;
  uint32_t possible_acknowledgements(QuorumRound round) const;

 private:
  struct InFlight {
    uint64_t id;
    int64_t sent_ms;
    Clock ends;
    QuorumRound completes;  // 0: more batches must follow
  };
  struct Fallback {
    QuorumRound acknowledged = 0;
    Clock stored;
    std::optional<InFlight> in_flight;
    int64_t full_until_ms = INT64_MIN;
  };

  void send_batch(NodeIndex node, const Backlog& backlog);

  const PreferenceList& nodes_;
  const Host host_;
  uint64_t next_id_;
  int64_t now_ms_ = 0;
  std::map<NodeIndex, Fallback> fallbacks_;  // only the nodes that were needed
};

// The acknowledgements of one write.
struct WriteAcknowledgements {
  QuorumTally homes;
  uint32_t responsive_homes = 0;  // these two include the ones that have acknowledged
  uint32_t reachable_homes = 0;
  uint32_t hints = 0;
  uint32_t possible_hints = 0;
};

// Hints make up only for home replicas that are away. As long as W home replicas respond, a write waits for them, so
// that R + W > N keeps its guarantee.
QuorumStatus write_status(const WriteAcknowledgements& write);

}  // namespace capstan
