#include "server/shard/replica/replica_clocks.h"

namespace capstan {

bool ReplicaClocks::has_applied(const Clock& clock) const {
  return member_ != nullptr ? member_->has_applied(clock) : shard_.keyspace->meta().applied().covers(clock);
}

Clock ReplicaClocks::visible_at(Level level) const {
  const Clock& applied = shard_.keyspace->meta().applied();
  if (member_ == nullptr || level != Level::kStrong) return without_retired_writers(applied);
  Clock clock = member_->writers().settled();
  clock.set(shard_.log, applied[shard_.log]);
  return without_retired_writers(clock);
}

Clock ReplicaClocks::without_retired_writers(const Clock& clock) const {
  return member_ != nullptr ? member_->retired_writers().shorten(clock) : clock;
}

bool ReplicaClocks::has_settled(const Clock& writes) const {
  return member_->writers().settled().covers(member_->retired_writers().read(writes));
}

std::optional<Dot> ReplicaClocks::unsettled_own_write() const {
  if (member_ == nullptr) return std::nullopt;
  const WriterLogs& writers = member_->writers();
  const Dot latest{writers.identity().log, writers.held()[writers.identity().log]};
  return writers.settled().covers(latest) ? std::nullopt : std::optional(latest);
}

uint64_t ReplicaClocks::writes_held_only_here() const {
  if (member_ == nullptr) return 0;
  const WriterLogs& writers = member_->writers();
  Clock elsewhere = writers.settled();
  for (const std::string& node : writers.exchange().others()) elsewhere.merge(writers.held_by(node));
  uint64_t writes = 0;
  for (const Dot& end : writers.held().ahead_of(elsewhere)) writes += end.number - elsewhere[end.log];
  return writes;
}

}  // namespace capstan
