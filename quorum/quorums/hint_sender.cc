#include "quorum/quorums/hint_sender.h"

#include <algorithm>
#include <utility>

namespace capstan {

void HintSender::flush(uint32_t copies, const Backlog& backlog, int64_t now_ms) {
  now_ms_ = now_ms;
  for (NodeIndex node = nodes_.homes(); node < nodes_.size() && copies > 0; ++node) {
    if (!nodes_.connected(node) || nodes_.failed(node)) continue;
    const Fallback& fallback = fallbacks_[node];
    const bool silent = fallback.in_flight && now_ms - fallback.in_flight->sent_ms >= QuorumCoordinator::kSilenceMs;
    if (silent || now_ms < fallback.full_until_ms) continue;
    --copies;
    if (!fallback.in_flight) send_batch(node, backlog);
  }
}

void HintSender::send_batch(NodeIndex node, const Backlog& backlog) {
  Fallback& fallback = fallbacks_[node];
  HintBatch batch{next_id_};
  InFlight sent{next_id_, now_ms_, {}, backlog.round};
  uint64_t bytes = 0;
  for (const Dot& end : backlog.written) {
    if (end.log.agreed()) continue;
    batch.settled.set(end.log, backlog.settled[end.log]);
    const Dot first{end.log, std::max(fallback.stored[end.log], backlog.settled[end.log]) + 1};
    if (first.number > end.number) continue;
    RecordRun run = bytes < kHintBatchBytes ? host_.read(first, kHintBatchBytes - bytes) : RecordRun{first};
    if (run.last() < end.number) sent.completes = 0;
    if (run.records.empty()) continue;
    bytes += run.bytes();
    sent.ends.set(end.log, run.last());
    batch.runs.push_back(std::move(run));
  }
  if (batch.runs.empty()) {
    fallback.acknowledged = std::max(fallback.acknowledged, sent.completes);
    return;
  }
  ++next_id_;
  fallback.in_flight = std::move(sent);
  host_.send(node, batch);
}

void HintSender::receive_result(NodeIndex from, uint64_t id, bool stored) {
  constexpr int64_t kRetryFullNodeMs = 1000;
  Fallback& fallback = fallbacks_[from];
  if (!fallback.in_flight || fallback.in_flight->id != id) return;
  if (stored) {
    fallback.stored.merge(fallback.in_flight->ends);
    fallback.acknowledged = std::max(fallback.acknowledged, fallback.in_flight->completes);
  } else {
    fallback.full_until_ms = now_ms_ + kRetryFullNodeMs;
  }
  fallback.in_flight.reset();
}

uint32_t HintSender::acknowledgements(QuorumRound round) const {
  const auto has_stored = [round](const auto& each) { return each.second.acknowledged >= round; };
  return static_cast<uint32_t>(std::count_if(fallbacks_.begin(), fallbacks_.end(), has_stored));
}

uint32_t HintSender::possible_acknowledgements(QuorumRound round) const {
  const auto is_up = [this](NodeIndex node) {
    return !nodes_.is_home(node) && node != nodes_.self() && !nodes_.down(node);
  };
  uint32_t count = 0;
  for (NodeIndex node = 0; node < nodes_.size(); ++node) count += is_up(node);
  for (const auto& [node, fallback] : fallbacks_) {
    if (fallback.acknowledged >= round) {
      count += !is_up(node);
    } else if (now_ms_ < fallback.full_until_ms) {
      count -= is_up(node);
    }
  }
  return count;
}

QuorumStatus write_status(const WriteAcknowledgements& write) {
  QuorumTally tally = write.homes;
  const uint32_t shortfall = tally.needed - std::min(tally.needed, write.responsive_homes);
  tally.count += std::min(write.hints, shortfall);
  if (tally.met()) return {QuorumStatus::State::kMet, tally};
  const bool possible = write.reachable_homes + write.possible_hints >= tally.needed;
  return {possible ? QuorumStatus::State::kWaiting : QuorumStatus::State::kUnreachable, tally};
}

}  // namespace capstan
