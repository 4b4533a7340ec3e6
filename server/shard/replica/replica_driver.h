// Feeds this node's replica of a shard with its inputs: messages, link events, the failure detector's verdicts and the
// steps of the worker's loop. Without a replica, inputs are dropped. A short-lived value from Shard::driver().
// Belongs to the shard's worker.
#pragma once

#include <absl/functional/function_ref.h>

#include <span>
#include <string>

#include "server/shard/shard_state.h"

namespace capstan {

class ReplicaDriver {
 public:
  using Time = consensus::Time;

  explicit ReplicaDriver(ShardState& shard) : member_(shard.member.get()) {}

  // --- other nodes
  void receive(std::string_view node, const consensus::Message& message, Time now) {
    if (member_ != nullptr) member_->receive(node, message, now);
  }
  // A message about writer logs, a state transfer or a repair. kInvalid: malformed.
  Result<> receive(std::string_view node, std::span<const std::string_view> words, Time now);
  void set_connected(std::string_view node, bool connected, Time now);

  // --- failure detection
  // If that node leads, an election starts as after a lost link.
  void suspect_leader(std::string_view node, Time now);
  // The silence of these nodes up to now does not count towards an election or a step-down.
  void excuse_silence(absl::FunctionRef<bool(const std::string& node)> is_excused, Time now);
  // Adapts the timeouts to the most distant voter, and the send windows to each peer.
  void set_round_trips(absl::FunctionRef<Time(const std::string& node)> round_trip_to);
  void avoid_lossy_links(cluster::LossyVoters::QualityOf quality_of, Time now) {
    if (member_ != nullptr) member_->avoid_lossy_links(quality_of, now);
  }

  // --- the loop
  // Before the journal is written: runs the timers and sends messages.
  void tick(Time now) {
    if (member_ == nullptr) return;
    member_->group().tick(now);
    member_->end_turn(now);
  }
  // After it was written: acknowledges, commits and applies the entries that became durable.
  void journal_advanced(Time now) {
    if (member_ == nullptr) return;
    member_->journal_advanced(now);
    member_->end_turn(now);
  }
  bool awaits_sync() const { return member_ != nullptr && member_->awaits_sync(); }
  void add_sync_demand(SyncDemand& demand) const {
    if (member_ != nullptr) member_->add_sync_demand(demand);
  }
  Time next_deadline() const { return member_ != nullptr ? member_->next_deadline() : INT64_MAX; }

 private:
  GroupMember* member_;
};

}  // namespace capstan
