#include "quorum/repair/repair_participant.h"

#include <utility>

namespace capstan {

void RepairParticipant::receive(std::string_view node, const RepairMessage& message, int64_t now_ms) {
  if (message.kind == Kind::kBegin) return begin(node, message.id, now_ms);
  if (message.kind == Kind::kRepair) return take_order(node, message, now_ms);
  check_session(now_ms);
  if (!session_ || session_->leader != node || session_->id != message.id) return;
  session_->heard_ms = now_ms;
  step(message);
  check_session(now_ms);
}

void RepairParticipant::tick(int64_t now_ms) {
  check_session(now_ms);
  if (!order_) return;
  if (const std::optional<RepairReport> outcome = host_.repair_outcome()) {
    host_.send(order_->leader, {.kind = Kind::kReport, .id = order_->id, .report = *outcome});
    order_.reset();
  } else if (now_ms >= order_->heartbeat_ms) {
    host_.send(order_->leader, {.kind = Kind::kWorking, .id = order_->id});
    order_->heartbeat_ms = now_ms + kRepairHeartbeatMs;
  }
}

void RepairParticipant::begin(std::string_view node, uint64_t id, int64_t now_ms) {
  if (node != host_.leader() || !host_.whole() || order_) return host_.send(node, {.kind = Kind::kRefuse, .id = id});
  session_ = Session{std::string(node), id, now_ms};
  host_.record_digests(&session_->history);
  reply({.kind = Kind::kClock, .clock = host_.applied()});
}

void RepairParticipant::step(const RepairMessage& message) {
  if (message.kind == Kind::kCut && session_->phase == Phase::kBegun) {
    session_->cut = message.clock;
    session_->phase = Phase::kBehindCut;
  } else if (message.kind == Kind::kExclude && session_->phase == Phase::kPastCut) {
    build_tree(message.keys);
  } else if (message.kind == Kind::kQuery && session_->phase == Phase::kReady) {
    std::optional<std::vector<uint64_t>> hashes = session_->tree->children(message.numbers.values);
    if (!hashes) return abort(Kind::kRefuse);
    reply({.kind = Kind::kHashes, .hashes = {std::move(*hashes)}});
  } else if (message.kind == Kind::kEnd) {
    end();
  }
}

void RepairParticipant::check_session(int64_t now_ms) {
  if (!session_) return;
  if (now_ms - session_->heard_ms > kRepairSilenceMs) return end();
  if (session_->phase == Phase::kReady) return;
  if (!host_.whole()) return abort(Kind::kRefuse);
  if (!session_->history.valid()) return abort(Kind::kRetry);
  if (session_->phase != Phase::kBehindCut || !host_.applied().covers(session_->cut)) return;
  // All later records lie beyond the cut, so no further key can become contended.
  session_->phase = Phase::kPastCut;
  reply({.kind = Kind::kContended, .keys = session_->history.contended(session_->cut)});
}

void RepairParticipant::build_tree(const QualifiedKeys& excluded) {
  std::vector<MerkleLeaf> leaves = host_.leaves();
  session_->history.rewind(session_->cut, excluded, leaves);
  for (const QualifiedKey& key : excluded) {
    leaves.push_back({merkle_bucket(key.first, slot_of(key.second)), -host_.key_digest(key)});
  }
  host_.record_digests(nullptr);
  session_->history.invalidate();
  session_->tree = std::make_shared<MerkleTree>(std::move(leaves));
  session_->phase = Phase::kReady;
  reply({.kind = Kind::kReady});
}

void RepairParticipant::reply(RepairMessage message) {
  message.id = session_->id;
  host_.send(session_->leader, message);
}

void RepairParticipant::abort(Kind answer) {
  reply({.kind = answer});
  end();
}

void RepairParticipant::end() {
  host_.record_digests(nullptr);
  session_.reset();
}

// A repair leaves the replica incomplete for a while. Only the leader of the current term may order one, and never for
// itself, so at least one replica always stays complete.
void RepairParticipant::take_order(std::string_view node, const RepairMessage& message, int64_t now_ms) {
  const bool authorized = node == host_.leader() && node != host_.self() && message.term == host_.term();
  if (!authorized || order_ || !host_.start_repair(message.source, message.numbers.values)) {
    return host_.send(node, {.kind = Kind::kRefuse, .id = message.id});
  }
  order_ = Order{std::string(node), message.id, now_ms + kRepairHeartbeatMs};
}

}  // namespace capstan
