#include "server/shard/replica/replica_driver.h"

#include <algorithm>

namespace capstan {

Result<> ReplicaDriver::receive(std::string_view node, std::span<const std::string_view> words, Time now) {
  return member_ != nullptr ? member_->receive(node, words, now) : Result<>();
}

void ReplicaDriver::set_connected(std::string_view node, bool connected, Time now) {
  if (member_ != nullptr) connected ? member_->peer_connected(node, now) : member_->peer_lost(node, now);
}

void ReplicaDriver::suspect_leader(std::string_view node, Time now) {
  if (member_ != nullptr && member_->leader() == node) member_->group().peer_lost(member_->group().leader(), now);
}

void ReplicaDriver::excuse_silence(absl::FunctionRef<bool(const std::string&)> is_excused, Time now) {
  if (member_ == nullptr) return;
  for (const consensus::Member& peer : member_->group().configuration().members()) {
    if (is_excused(peer.node)) member_->group().excuse_silence(peer.id, now);
  }
}

void ReplicaDriver::set_round_trips(absl::FunctionRef<Time(const std::string&)> round_trip_to) {
  if (member_ == nullptr) return;
  const consensus::Configuration& configuration = member_->group().configuration();
  member_->rebuilds().set_round_trips(round_trip_to);
  Time longest = 0;
  for (const consensus::Member& peer : configuration.members()) {
    member_->writers().set_round_trip(peer.node, round_trip_to(peer.node));
    if (configuration.is_voter(peer.id)) longest = std::max(longest, round_trip_to(peer.node));
  }
  member_->group().set_round_trip(longest);
}

}  // namespace capstan
