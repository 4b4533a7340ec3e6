// A shard's quorums on this node, which is either a home replica or a fallback node. The executor asks here whether a
// read may be evaluated and whether a write has its acknowledgements. Belongs to the shard's worker.
#pragma once

#include <memory>
#include <optional>
#include <span>
#include <string>

#include "server/shard/quorums/fallback_node.h"
#include "server/shard/quorums/fallback_notice.h"
#include "server/shard/quorums/home_replica.h"

namespace capstan {

class ShardQuorums {
 public:
  struct Services {
    Shard& shard;
    const std::unique_ptr<GroupMember>& member;  // null while the node has no replica
    lmdb_store::Journal& journal;
    std::function<resp::OutputBuffer*(std::string_view node)> to_node;
    std::function<LossMarker()> marker;
    uint64_t seed;  // differs at every start
  };

  ShardQuorums(Services services, PreferenceList nodes, std::unique_ptr<HintStore> hints, int64_t now_ms);
  void configure(const QuorumSettings& settings) { settings_ = settings; }
  // Open reads and writes go on with the new list. This node's own role should change only while there are none.
  void set_nodes(PreferenceList nodes);
  const PreferenceList& nodes() const { return links_.nodes; }

  // --- writes
  // Returns how many nodes could acknowledge a write that began now.
  QuorumTally possible_acknowledgements(const Quorum& quorum, Level level);
  // Whether such a write could meet its quorum without the replicas that are silent.
  bool expects_acknowledgements(const Quorum& quorum, Level level);
  // Returns the round that covers the writes evaluated so far.
  QuorumRound begin_write();
  // Hints count only at the weak levels, and not towards ALL or the quorums per data centre.
  QuorumStatus check_write(QuorumRound round, const Quorum& quorum, Level level);
  // False while the blind writes of that round are only in memory.
  bool has_stored(QuorumRound round) const { return !fallback_ || fallback_->has_stored(round); }
  bool all_homes_down() const { return fallback_ && fallback_->homes().all_unreachable(); }
  // Precondition: the node is a home replica.
  bool is_silent(std::string_view node) const {
    return fallback_ && fallback_->homes().silent(*links_.nodes.find(node));
  }
  // Returns nullptr unless this node takes blind writes now.
  FallbackNode* blind_writes();
  FallbackNotice& notice() { return notice_; }

  // --- reads, on a home replica
  ReadTicket begin_read(std::span<const QuorumCoordinator::Key> keys);
  bool holds_back_commands() const { return home_ && home_->holds_back_commands(); }
  QuorumCoordinator& coordinator() { return home_->coordinator(); }
  StrongLag& strong_lag() { return home_->strong_lag(); }
  bool knows_that_it_lags() { return home_->knows_that_it_lags(); }
  // Another replica has served a write of this node's client at that W.
  void note_forwarded_write(const Quorum& quorum) {
    if (home_ && quorum.kind == Quorum::Kind::kLocalQuorum) home_->note_write_in_its_place();
  }
  void note_awaited(const Clock& clock) {
    if (home_) home_->note_awaited(clock);
  }
  void count_failure() { ++report_.failures; }

  // --- the worker
  Result<> receive(std::string_view node, std::span<const std::string_view> words);
  void set_connected(std::string_view node, bool connected);
  void mark_failed(std::span<const std::string_view> dead) {
    links_.nodes.clear_failed();
    for (const std::string_view name : dead) {
      if (const std::optional<NodeIndex> node = links_.nodes.find(name)) links_.nodes.set_failed(*node, true);
    }
  }
  bool has_failed(std::string_view node) const {
    const std::optional<NodeIndex> index = links_.nodes.find(node);
    return index && links_.nodes.failed(*index);
  }
  // Once per loop iteration, after the journal was written and new records were sent.
  void flush(int64_t now_ms);
  int64_t deadline_ms() const { return home_ ? home_->deadline_ms() : INT64_MAX; }
  // At shutdown, after the journal was synced.
  void close();
  QuorumReport report();
  uint64_t memory_bytes() const { return hints_->memory_bytes(); }

 private:
  void start_role();
  void read_links();
  uint32_t hint_copies();
  bool counts_hints(const Quorum& quorum, uint32_t needed, Level level) const;
  QuorumTally tally_with_hints(const Quorum& quorum, Level level, absl::FunctionRef<bool(NodeIndex)> counts) const;

  const Services services_;
  const std::unique_ptr<HintStore> hints_;
  uint64_t role_seed_;
  Shard& shard_;
  QuorumLinks links_;
  FallbackNotice notice_{shard_, links_, services_.marker().beside("read-only")};
  QuorumSettings settings_;
  std::optional<HomeReplica> home_;  // exactly one of these two
  std::optional<FallbackNode> fallback_;
  HintSender hint_sender_;
  int64_t startup_ends_ms_;
  QuorumReport report_;
};

}  // namespace capstan
