// A replica's side of anti-entropy: answers the leader's comparison and carries out its repair orders. No I/O.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "quorum/repair/repair_host.h"

namespace capstan {

class RepairParticipant {
 public:
  explicit RepairParticipant(RepairHost& host) : host_(host) {}

  // Ignores the kinds that are not meant for it.
  void receive(std::string_view node, const RepairMessage& message, int64_t now_ms);
  // Call it after records were applied, and several times a second.
  void tick(int64_t now_ms);
  // The tree as of the cut, from kReady until kEnd; else nullptr.
  std::shared_ptr<const MerkleTree> tree() const { return session_ ? session_->tree : nullptr; }

 private:
  using Kind = RepairMessage::Kind;
  enum class Phase : uint8_t { kBegun, kBehindCut, kPastCut, kReady };
  struct Session {
    std::string leader;
    uint64_t id = 0;
    int64_t heard_ms = 0;
    Phase phase = Phase::kBegun;
    Clock cut = {};
    DigestHistory history = {};
    std::shared_ptr<const MerkleTree> tree = {};
  };
  struct Order {
    std::string leader;
    uint64_t id = 0;
    int64_t heartbeat_ms = 0;
  };

  void begin(std::string_view node, uint64_t id, int64_t now_ms);
  void step(const RepairMessage& message);
  void check_session(int64_t now_ms);
  void build_tree(const QualifiedKeys& excluded);
  void reply(RepairMessage message);
  void abort(Kind answer);
  void end();
  void take_order(std::string_view node, const RepairMessage& message, int64_t now_ms);

  RepairHost& host_;
  std::optional<Session> session_;
  std::optional<Order> order_;
};

}  // namespace capstan
