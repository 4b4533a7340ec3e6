#include "quorum/repair/replica_comparison.h"

#include <algorithm>

namespace capstan {

ReplicaComparison::ReplicaComparison(RepairHost& host, const RepairParticipant& local, uint64_t seed, int64_t now_ms)
    : host_(host), local_(local), random_(seed), deadline_ms_(now_ms + kStepTimeoutMs) {
  peers_.push_back({std::string(host_.self())});
  for (const std::vector<std::string>& nodes : {host_.voters(), host_.non_voters()}) {
    for (const std::string& node : nodes) {
      if (node != host_.self() && host_.connected(node)) peers_.push_back({node});
    }
  }
  start_attempt();
}

void ReplicaComparison::start_attempt() {
  if (peers_.front().dropped || ++attempts_ > kMaxAttempts) return finish(State::kFailed);
  std::erase_if(peers_, [](const Peer& peer) { return peer.dropped; });
  id_ = random_.next();
  spoiled_ = false;
  cut_.clear();
  contended_.clear();
  ask_all({.kind = Kind::kBegin}, Kind::kClock);
}

void ReplicaComparison::ask_all(RepairMessage message, Kind answer) {
  message.id = id_;
  awaited_ = answer;
  for (Peer& peer : peers_) {
    peer.awaited = true;
    host_.send(peer.node, message);
  }
}

void ReplicaComparison::receive(std::string_view node, const RepairMessage& message, int64_t now_ms) {
  const auto peer = std::find_if(peers_.begin(), peers_.end(), [node](const Peer& each) { return each.node == node; });
  if (state_ != State::kRunning || message.id != id_ || peer == peers_.end()) return;
  if (message.kind == Kind::kRetry || message.kind == Kind::kRefuse) {
    peer->awaited = false;
    peer->dropped |= message.kind == Kind::kRefuse;
    spoiled_ = true;
  } else if (message.kind == awaited_ && peer->awaited) {
    deadline_ms_ = now_ms + kStepTimeoutMs;
    take_answer(*peer, message);
  }
  advance(now_ms);
}

void ReplicaComparison::take_answer(Peer& peer, const RepairMessage& message) {
  peer.awaited = false;
  if (message.kind == Kind::kClock) cut_.merge(message.clock);
  if (message.kind == Kind::kContended) contended_.insert(message.keys.begin(), message.keys.end());
  if (message.kind != Kind::kHashes) return;
  if (!peer.descent->answer(message.hashes.values)) {
    peer.dropped = spoiled_ = true;
  } else if (!peer.descent->done()) {
    query(peer);
  }
}

void ReplicaComparison::query(Peer& peer) {
  peer.awaited = true;
  host_.send(peer.node, {.kind = Kind::kQuery, .id = id_, .numbers = {peer.descent->query()}});
}

void ReplicaComparison::tick(int64_t now_ms) {
  for (Peer& peer : peers_) {
    if (!peer.awaited || (now_ms < deadline_ms_ && host_.connected(peer.node))) continue;
    peer.awaited = false;
    peer.dropped = spoiled_ = true;
  }
  advance(now_ms);
}

// A spoiled attempt also waits for all answers: a silent replica may be the reason why a history overflowed.
void ReplicaComparison::advance(int64_t now_ms) {
  const auto awaited = [](const Peer& peer) { return peer.awaited; };
  while (state_ == State::kRunning && std::none_of(peers_.begin(), peers_.end(), awaited)) {
    deadline_ms_ = now_ms + kStepTimeoutMs;
    next_step();
  }
}

void ReplicaComparison::next_step() {
  if (spoiled_) return start_attempt();
  if (awaited_ == Kind::kClock) return ask_all({.kind = Kind::kCut, .clock = cut_}, Kind::kContended);
  if (awaited_ == Kind::kContended) return ask_all({.kind = Kind::kExclude, .keys = contended_}, Kind::kReady);
  if (awaited_ == Kind::kHashes) return finish(State::kDone);
  if (local_.tree() == nullptr) return start_attempt();
  awaited_ = Kind::kHashes;
  for (Peer& peer : std::span(peers_).subspan(1)) {
    peer.descent.emplace(local_.tree());
    query(peer);
  }
}

void ReplicaComparison::finish(State state) {
  state_ = state;
  for (const Peer& peer : peers_) host_.send(peer.node, {.kind = Kind::kEnd, .id = id_});
}

std::vector<std::string> ReplicaComparison::nodes() const {
  std::vector<std::string> names;
  for (const Peer& peer : peers_) names.push_back(peer.node);
  return names;
}

std::vector<std::vector<MerkleLeaf>> ReplicaComparison::differences() const {
  std::vector<std::vector<MerkleLeaf>> all(1);
  for (const Peer& peer : std::span(peers_).subspan(1)) all.push_back(peer.descent->differences());
  return all;
}

}  // namespace capstan
