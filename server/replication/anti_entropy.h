// Runs the anti-entropy state machines (quorum/repair/repair_coordinator.h, quorum/repair/repair_participant.h) on a
// replica.
//
// Belongs to the shard's worker.
#pragma once

#include <deque>
#include <functional>

#include "quorum/repair/repair_coordinator.h"
#include "server/replication/group_member.h"
#include "server/replication/repair_wire.h"
#include "server/replication/self_repair.h"

namespace capstan {

class AntiEntropy final : private RepairHost {
 public:
  using Time = consensus::Time;
  using Answers = std::function<void(const RepairMessage&)>;

  AntiEntropy(ShardId shard, GroupMember& member, const GroupMember::Services& services, RebuildDriver& rebuilds,
              uint64_t seed, Time now);
  AntiEntropy(const AntiEntropy&) = delete;
  ~AntiEntropy() override { services_.keyspace.applier().record_digests(nullptr); }

  // The pause between background comparisons; 0 turns them off.
  void set_interval(int64_t interval_ms) { coordinator_.set_interval(interval_ms); }
  // Handles a `repair` message. kInvalid: malformed.
  Result<> receive(std::string_view node, std::span<const std::string_view> words, Time now);
  // Handles a kRequest of this node. `answers` gets the answers to all such requests.
  void request(const RepairMessage& message, Answers answers, Time now);
  // Called once per loop iteration.
  void drive(Time now);

  SelfRepair& self_repair() { return self_repair_; }
  bool repairing() const { return coordinator_.repairing(); }
  RepairCounters counters() const;

 private:
  std::string_view self() const override { return member_.node_of(member_.group().self()); }
  bool connected(std::string_view node) const override { return node == self() || services_.to_node(node) != nullptr; }
  void send(std::string_view node, const RepairMessage& message) override;
  uint64_t traffic() const override { return counters_.comparison_bytes; }
  std::string_view leader() const override { return member_.leader(); }
  uint64_t term() const override { return member_.group().term(); }
  bool may_coordinate() const override;
  std::vector<std::string> voters() const override;
  std::vector<std::string> non_voters() const override;
  void transfer_leadership(std::string_view node) override;
  bool whole() const override { return is_whole(member_.recovery()) && !services_.keyspace.damage().damaged(); }
  const Clock& applied() const override { return services_.keyspace.meta().applied(); }
  std::vector<MerkleLeaf> leaves() const override {
    services_.keyspace.applier().finish_all();
    return services_.keyspace.slots().merkle_leaves();
  }
  uint64_t key_digest(const QualifiedKey& key) override {
    return services_.keyspace.reader().key_digest(key.first, key.second);
  }
  void record_digests(DigestHistory* history) override { services_.keyspace.applier().record_digests(history); }
  bool start_repair(std::string_view source, const std::vector<MerkleBucket>& buckets) override;
  std::optional<RepairReport> repair_outcome() const override { return rebuilds_.repair_outcome(); }

  void deliver(std::string_view node, const RepairMessage& message);
  void count(const RepairReport& comparison);

  const ShardId shard_;
  GroupMember& member_;
  const GroupMember::Services& services_;
  RebuildDriver& rebuilds_;
  Time now_;
  RepairCounters counters_;
  Answers local_answers_;
  std::deque<RepairMessage> to_self_;
  SelfRepair self_repair_;
  RepairParticipant participant_;
  RepairCoordinator coordinator_;
};

}  // namespace capstan
