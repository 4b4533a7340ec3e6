#include "server/tools/backup/standby_link.h"

#include "base/clock.h"
#include "server/tools/backup/interrupt.h"

namespace capstan::backup {
namespace {

constexpr int64_t kStandbyLeaseMs = 3'600'000;
constexpr int64_t kIdleCommitMs = 1000;  // keeps the reported lag current

}  // namespace

StandbyLink::StandbyLink(FeedClient& source, FeedClient& target, const ReadOptions& options, Log log)
    : source_(source),
      target_(target),
      options_(options),
      log_(std::move(log)),
      subscription_(source, "standby " + std::to_string(target.status(0).log.value), kStandbyLeaseMs, options) {
  if (source.status(0).log == target.status(0).log) throw std::runtime_error("source and target are the same cluster");
  std::vector<TargetState> states;
  for (ShardId shard = 0; shard < target.shards(); ++shard) {
    const FeedStatus status = target.status(shard);
    if (status.target.role != TargetState::Role::kStandby && (status.keys > 0 || status.has_functions))
      throw std::runtime_error("the target holds data and is not a standby; empty it with FLUSHALL and FUNCTION FLUSH");
    states.push_back(status.target);
  }
  for (ShardId shard = 0; shard < target.shards(); ++shard)
    shards_.push_back({ShardLoader(target, shard, states[shard], TargetState::Role::kStandby, false), {}});
  for (const Overlap& overlap : overlaps(source.map(), target.map()))
    shards_[overlap.target].feeds.push_back({overlap, {{}, SnapshotPosition()}});
  for (TargetShard& shard : shards_) load_cursors(shard);
}

void StandbyLink::load_cursors(TargetShard& shard) {
  const TargetState& state = shard.loader.state();
  if (state.cursors.empty()) return;
  Decoder in(state.cursors);
  for (Feed& feed : shard.feeds) {
    feed.cursor = FeedCursor::decode(in);
    feed.time_ms = state.source_time_ms;
  }
  if (!in.done()) throw std::runtime_error("the target is the standby of a different cluster");
}

void StandbyLink::commit(TargetShard& shard) {
  std::string cursors;
  bool loading = false;
  int64_t time_ms = INT64_MAX;
  for (const Feed& feed : shard.feeds) {
    cursors += to_bytes(feed.cursor);
    loading |= feed.cursor.snapshot.has_value();
    time_ms = std::min(time_ms, feed.time_ms);
  }
  const bool was_loading = shard.loader.state().loading;
  shard.loader.commit(loading, time_ms, cursors);
  shard.committed_ms = monotonic_ms();
  if (was_loading && !loading) log_("shard " + std::to_string(shard.feeds[0].overlap.target) + " is following");
}

bool StandbyLink::follow(TargetShard& shard, Feed& feed) try {
  const SlotRange slots = feed.overlap.slots;
  const Frame frame = source_.read(feed.overlap.source, feed.cursor, slots);
  if (feed.cursor.clock.empty()) {
    commit(shard);  // the old cursor must be gone before the old keys are
    shard.loader.clear(slots);
  }
  Decoder in(frame.transactions);
  for (Transaction transaction; transaction.decode(in);) shard.loader.add(transaction.changes, slots);
  shard.loader.add(frame.snapshot, slots);
  feed.cursor = frame.next;
  feed.time_ms = std::max(feed.time_ms, frame.time_ms);
  if (shard.loader.queued_bytes() > 0 || shard.loader.state().loading ||
      monotonic_ms() - shard.committed_ms >= kIdleCommitMs)
    commit(shard);
  options_.pause_after(frame);
  return !frame.caught_up || frame.next.snapshot.has_value();
} catch (const FeedGap&) {
  log_("GAP: source shard " + std::to_string(feed.overlap.source) +
       " no longer has the next changes; copying it again");
  feed.cursor = {{}, SnapshotPosition()};
  return true;
}

int64_t StandbyLink::reached_ms() const {
  int64_t time_ms = INT64_MAX;
  for (const TargetShard& shard : shards_) time_ms = std::min(time_ms, shard.loader.state().source_time_ms);
  return time_ms;
}

void StandbyLink::check_target() {
  if (target_.status(0).target.role == TargetState::Role::kPrimary) throw Promoted("the target has been promoted");
}

void StandbyLink::run() {
  constexpr std::chrono::milliseconds kPollInterval(20);
  while (true) {
    subscription_.renew_if_due(reached_ms());
    bool more = false;
    for (TargetShard& shard : shards_) {
      for (Feed& feed : shard.feeds) more |= follow(shard, feed);
    }
    if (!more) interruptible_sleep(kPollInterval);
  }
}

}  // namespace capstan::backup
