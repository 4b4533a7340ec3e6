#include "quorum/quorums/hint_delivery.h"

#include <utility>

namespace capstan {

void HintDelivery::flush(int64_t now_ms) {
  constexpr int64_t kOfferIntervalMs = 100;
  // A replica that is still starting does not answer.
  constexpr int64_t kAnswerPatienceMs = 2000;
  for (NodeIndex node = 0; node < homes_.size(); ++node) {
    Home& home = homes_[node];
    if (!nodes_.connected(node) || now_ms < home.next_offer_ms + (home.awaits_position ? kAnswerPatienceMs : 0))
      continue;
    home.awaits_position = true;
    home.next_offer_ms = now_ms + kOfferIntervalMs;
    host_.send_offer(node, host_.stored());
  }
}

void HintDelivery::receive_position(NodeIndex from, const Clock& held) {
  Home& home = homes_[from];
  if (!std::exchange(home.awaits_position, false)) return;
  const bool advanced = std::exchange(home.held, held) != held;
  uint64_t bytes = 0;
  for (const Dot& end : host_.stored()) {
    if (held.covers(end) || bytes >= kHintBatchBytes) continue;
    const RecordRun run = host_.read({end.log, held[end.log] + 1}, kHintBatchBytes - bytes);
    if (run.records.empty()) continue;  // the replica gets the settled records before them from other replicas
    bytes += run.bytes();
    host_.send_records(from, run);
  }
  if (advanced && bytes >= kHintBatchBytes) home.next_offer_ms = INT64_MIN;
}

Clock HintDelivery::delivered() const {
  Clock everywhere = homes_.front().held;
  for (const Home& home : homes_) everywhere.intersect(home.held);
  return everywhere;
}

}  // namespace capstan
