#include "server/tools/backup/standby_link.h"

#include <algorithm>

#include "base/clock.h"
#include "server/backup/load_marks.h"
#include "server/tools/backup/interrupt.h"

namespace capstan::backup {
namespace {

using CopyPhase = StagedCopy::Phase;

constexpr int64_t kStandbyLeaseMs = 86'400'000;
constexpr int64_t kIdleCommitMs = 1000;  // keeps the reported lag current
constexpr int64_t kIdleStageMs = 10'000;
constexpr size_t kStagedBatchBytes = 256 << 10;
constexpr std::chrono::milliseconds kStandbyPollInterval(20);

// The standby's keys cannot be read, so the copy has to begin again.
struct DamagedStandby : std::exception {};

bool mentions(const std::exception& error, std::string_view text) {
  return std::string_view(error.what()).find(text) != std::string_view::npos;
}

// Waits until the shard has installed any copy that it was given.
StandbyStatus settled_status(FeedClient& target, ShardId shard) try {
  while (true) {
    StandbyStatus status = standby_step(target, shard, "status");
    if (!status.state.copy.is_handed_over() || status.refuses_link()) return status;
    interruptible_sleep(kStandbyPollInterval);
  }
} catch (const std::runtime_error& error) {
  if (!mentions(error, "unknown subcommand") && !mentions(error, "upgrade")) throw;
  throw std::runtime_error(
      "the target runs an older release, which cannot follow this link safely; upgrade all its nodes first");
}

// The transactions that empty a database, or start a load such as an import.
uint64_t count_flushes(const Frame& frame) {
  uint64_t flushes = 0;
  Decoder transactions(frame.transactions);
  for (Transaction transaction; transaction.decode(transactions);) {
    Decoder in(transaction.changes);
    bool found = false;
    for (Change change; !found && change.decode(in);)
      found = (change.type == Change::Type::kClear && !holds_code(change.database)) || is_mark(change, kStartOfLoad);
    flushes += found;
  }
  return flushes;
}

}  // namespace

void check_standby_target(FeedClient& target) {
  for (ShardId shard = 0; shard < target.shards(); ++shard) {
    if (settled_status(target, shard).refuses_link()) {
      throw std::runtime_error(
          "the target has been promoted and holds data of its own now, so this link must stay stopped; "
          "only CAPSTAN DEMOTE makes the target a standby again");
    }
  }
  for (ShardId shard = 0; shard < target.shards(); ++shard) {
    const FeedStatus status = target.status(shard);
    if (status.target.role == TargetState::Role::kRestore) throw std::runtime_error("the target is being restored");
    if (status.target.role == TargetState::Role::kPrimary && (status.keys > 0 || status.has_functions)) {
      throw std::runtime_error(
          "the target holds data and is not a standby; check --from and --to. "
          "A former source becomes a standby with CAPSTAN DEMOTE");
    }
  }
}

StandbyLink::StandbyLink(FeedClient& source, FeedClient& target, const ReadOptions& options, Log log)
    : source_(source),
      target_(target),
      options_(options),
      log_(std::move(log)),
      target_name_(std::to_string(target.status(0).log.value)),
      subscription_(source, "link " + target_name_, kStandbyLeaseMs, options) {
  if (source.status(0).log == target.status(0).log) throw std::runtime_error("source and target are the same cluster");
  check_standby_target(target);
  for (ShardId shard = 0; shard < target.shards(); ++shard) {
    const TargetState state = settled_status(target, shard).target;
    const bool is_standby = state.role == TargetState::Role::kStandby;
    shards_.push_back({ShardLoader(target, shard, state, TargetState::Role::kStandby, is_standby), {}});
  }
  for (const Overlap& overlap : overlaps(source.slot_table(), target.slot_table()))
    shards_[overlap.target].feeds.push_back({overlap});
}

// --- the standby's state

StandbyStatus StandbyLink::status_of(ShardId shard) {
  StandbyStatus status = standby_step(target_, shard, "status");
  if (status.refuses_link() || status.target.role == TargetState::Role::kPrimary)
    throw Promoted("the target has been promoted");
  if (status.target.loader != shards_[shard].loader.state().loader)
    throw std::runtime_error("another process has taken over the target");
  return status;
}

// Goes on from what the standby has stored: with its staged copy if that can be resumed, or else with its visible data.
void StandbyLink::load_state() {
  std::vector<StagedCopy> staged;
  std::optional<uint64_t> resumed;
  needs_copy_ = false;
  for (ShardId id = 0; id < shards_.size(); ++id) {
    const StandbyStatus status = status_of(id);
    shards_[id].loader.adopt(status.target);
    load_cursors(shards_[id], status.target.cursors, status.target.source_time_ms);
    for (Feed& feed : shards_[id].feeds) {
      feed.origin = feed.cursor.clock;
      feed.needs_snapshot = false;
    }
    needs_copy_ |= status.target.loading || status.target.cursors.empty();
    const StagedCopy& copy = staged.emplace_back(status.state.copy);
    if (!status.target.loading) resumed = copy.resumable && resumed.value_or(copy.id) == copy.id ? copy.id : 0;
  }
  copy_ = resumed.value_or(0);
  caught_up_ms_ = 0;
  if (copy_ == 0) return;
  log_("resuming the new copy");
  needs_copy_ = false;
  for (ShardId id = 0; id < shards_.size(); ++id) {
    TargetShard& shard = shards_[id];
    shard.weak_records = status_of(id).state.weak_records;
    if (shard.loader.state().loading) continue;
    shard.loader.reset(copy_);
    shard.weak_records = staged[id].weak_records;
    load_cursors(shard, staged[id].cursors, staged[id].source_time_ms);
  }
}

void StandbyLink::load_cursors(TargetShard& shard, const std::string& cursors, int64_t time_ms) {
  Decoder in(cursors);
  for (Feed& feed : shard.feeds) {
    feed.cursor = cursors.empty() ? FeedCursor{{}, SnapshotPosition()} : FeedCursor::decode(in);
    feed.time_ms = time_ms;
    feed.behind = true;
    feed.flushes = 0;
    feed.diff.reset();
  }
  if (!in.done()) throw std::runtime_error("the source is a different cluster than before");
}

void StandbyLink::store(TargetShard& shard, CopyPhase phase) {
  std::string cursors;
  int64_t time_ms = INT64_MAX;
  for (const Feed& feed : shard.feeds) {
    cursors += to_bytes(feed.cursor);
    time_ms = std::min(time_ms, feed.time_ms);
  }
  if (shard.loader.is_staging()) {
    const bool resumable = !shard.damaged && !shard.loader.state().loading;
    shard.loader.stage({.phase = phase, .resumable = resumable, .weak_records = shard.weak_records}, time_ms, cursors);
  } else {
    shard.loader.commit(shard.loader.state().loading, time_ms, cursors);
  }
  shard.committed_ms = monotonic_ms();
}

// Notices a promotion even if nothing is written, and weak writes from a node that was cut off while the cluster became
// a standby.
void StandbyLink::inspect_target() {
  if (monotonic_ms() - inspected_ms_ < kIdleCommitMs) return;
  for (ShardId shard = 0; shard < (copy_ == 0 ? shards_.size() : 1); ++shard) {
    const StandbyStatus status = status_of(shard);
    needs_copy_ |= copy_ == 0 && status.weak_records != status.state.weak_records;
  }
  inspected_ms_ = monotonic_ms();
}

int64_t StandbyLink::reached_ms() const {
  int64_t time_ms = INT64_MAX;
  for (const TargetShard& shard : shards_) time_ms = std::min(time_ms, shard.loader.state().source_time_ms);
  return time_ms;
}

// --- frames

std::optional<Frame> StandbyLink::read(Feed& feed) try {
  Frame frame = source_.read(feed.overlap.source, feed.cursor, feed.overlap.slots);
  // The source checks this only for a cursor that has a clock.
  const auto is_known = [&](const Dot& dot) { return frame.next.clock[dot.log] != 0; };
  if (feed.cursor.clock.empty() && !feed.origin.empty() &&
      std::none_of(feed.origin.begin(), feed.origin.end(), is_known))
    throw std::runtime_error("the source is a different cluster than before");
  return frame;
} catch (const FeedGap& gap) {
  // The subscription stays: a restarted link needs the source's feed to notice this again.
  if (mentions(gap, "older state")) refuse_source("the source has gone back to an older state");
  log_("GAP: source shard " + std::to_string(feed.overlap.source) + " no longer has the next changes for shard " +
       std::to_string(feed.overlap.target) + "; copying it again");
  feed.needs_snapshot = needs_copy_ = true;
  return std::nullopt;
}

void StandbyLink::refuse_source(const std::string& reason) {
  throw std::runtime_error(reason +
                           ", so the standby keeps its data. CAPSTAN PROMOTE on the standby makes that data writable; "
                           "CAPSTAN DEMOTE lets the source replace it");
}

void StandbyLink::load(TargetShard& shard, Feed& feed, const Frame& frame) {
  ShardLoader& loader = shard.loader;
  if (feed.cursor.clock.empty() && !loader.is_staging()) {
    store(shard);  // the old cursor must be gone before the old keys are
    loader.clear(feed.overlap.slots);
    feed.needs_snapshot = false;
  }
  Decoder in(frame.transactions);
  for (Transaction transaction; transaction.decode(in);) loader.add(transaction.changes, feed.overlap.slots);
  if (feed.cursor.snapshot) add_snapshot(shard, feed, frame);
  feed.cursor = frame.next;
  feed.time_ms = std::max(feed.time_ms, frame.time_ms);
  feed.behind = !frame.caught_up || frame.next.snapshot.has_value();
  // Few large staged batches are quicker to install. A loading shard stores its cursors with the keys that it erases.
  const int64_t idle_ms = monotonic_ms() - shard.committed_ms;
  const bool due = loader.is_staging()
                       ? loader.queued_bytes() >= kStagedBatchBytes || idle_ms >= kIdleStageMs
                       : loader.queued_bytes() > 0 || loader.state().loading || idle_ms >= kIdleCommitMs;
  if (due) store(shard);
  options_.pause_after(frame);
}

// Keys that the standby already has are left out. The staged transactions may touch such a key, but they end with the
// values that it has in the snapshot.
void StandbyLink::add_snapshot(TargetShard& shard, Feed& feed, const Frame& frame) try {
  const Overlap overlap = feed.overlap;
  if (!shard.loader.is_staging() || shard.damaged) return shard.loader.add(frame.snapshot, overlap.slots);
  const auto read_standby = [this, overlap](const SnapshotPosition& at) {
    return target_.read(overlap.target, {{}, at}, overlap.slots);
  };
  if (!feed.diff) feed.diff = std::make_unique<SnapshotDiff>(read_standby, *feed.cursor.snapshot);
  feed.diff->compare(frame, [&](std::string_view change) {
    if (shard.loader.queued_bytes() >= 4 * kStagedBatchBytes) shard.loader.stage_queue();
    shard.loader.add(change, overlap.slots);
  });
  if (!frame.next.snapshot) feed.diff.reset();
} catch (const std::runtime_error& error) {
  if (!std::string_view(error.what()).starts_with("CORRUPT")) throw;
  log_("shard " + std::to_string(feed.overlap.target) + " of the standby has damaged keys; copying all of it");
  shard.damaged = needs_copy_ = true;
  throw DamagedStandby();
}

// --- following

std::optional<Frame> StandbyLink::read_while_following(Feed& feed) {
  std::optional<Frame> frame = read(feed);
  const bool is_one_record = shards_.size() == 1 && shards_[0].feeds.size() == 1 && frame && frame->caught_up;
  needs_copy_ |= frame && !is_one_record && count_flushes(*frame) > 0;
  return frame;
}

// All feeds are read before any is applied, so that a gap in one does not leave it behind the others.
bool StandbyLink::follow() {
  constexpr size_t kMaxHeldBytes = 64 << 20;
  std::deque<std::optional<Frame>> frames;
  size_t bytes = 0;
  for (TargetShard& shard : shards_) {
    for (Feed& feed : shard.feeds) {
      std::optional<Frame>& frame = frames.emplace_back(read_while_following(feed));
      if (bytes > kMaxHeldBytes) frame.reset();
      if (frame) bytes += frame->transactions.size();
    }
  }
  bool more = false;
  for (TargetShard& shard : shards_) {
    for (Feed& feed : shard.feeds) {
      if (!frames.front() && !needs_copy_) frames.front() = read_while_following(feed);
      if (needs_copy_) return true;
      load(shard, feed, *frames.front());
      frames.pop_front();
      more |= feed.behind;
    }
  }
  return more;
}

// --- copying

// Every feed starts again from the visible data.
void StandbyLink::begin_copy() {
  subscription_.renew(reached_ms());
  copy_ = random_identity();
  needs_copy_ = false;
  caught_up_ms_ = 0;
  for (ShardId id = 0; id < shards_.size(); ++id) {
    TargetShard& shard = shards_[id];
    const TargetState& visible = shard.loader.state();
    const StandbyStatus status = status_of(id);
    shard.weak_records = visible.loading ? status.state.weak_records : status.weak_records;
    const bool diverged = shard.weak_records != status.state.weak_records;
    if (diverged) log_("shard " + std::to_string(id) + " of the standby has taken weak writes; copying it again");
    shard.loader.reset(visible.loading ? 0 : copy_);
    load_cursors(shard, visible.cursors, visible.source_time_ms);
    for (Feed& feed : shard.feeds) {
      if (!feed.cursor.clock.empty()) feed.origin = feed.cursor.clock;
      if (feed.needs_snapshot || diverged || shard.damaged) feed.cursor = {{}, SnapshotPosition()};
    }
    if (shard.damaged) shard.loader.clear(target_.slot_table().slots_of(id));
    if (shard.loader.is_staging()) store(shard);
  }
}

bool StandbyLink::copy() try {
  bool more = false;
  for (TargetShard& shard : shards_) {
    for (Feed& feed : shard.feeds) {
      const std::optional<Frame> frame = read(feed);
      if (!frame) continue;
      feed.flushes += count_flushes(*frame);
      load(shard, feed, *frame);
      more |= feed.behind;
    }
  }
  if (needs_copy_ || !copy_is_consistent()) return more || needs_copy_;
  install_copy();
  return true;
} catch (const DamagedStandby&) {
  return true;
}

// A FLUSHALL reaches the source's shards at slightly different times. It may also have been meant for only some.
bool StandbyLink::copy_is_consistent() {
  constexpr int64_t kFlushSkewMs = 1000;
  bool flushed_alike = true;
  for (const TargetShard& shard : shards_) {
    for (const Feed& feed : shard.feeds) {
      if (feed.behind) return false;
      flushed_alike &= feed.flushes == shards_[0].feeds[0].flushes;
    }
  }
  if (caught_up_ms_ == 0) caught_up_ms_ = monotonic_ms();
  return flushed_alike || monotonic_ms() - caught_up_ms_ >= kFlushSkewMs;
}

// Shard 0 comes last, because its record decides for all.
void StandbyLink::install_copy() {
  for (size_t id = shards_.size(); id-- > 0;) {
    if (!shards_[id].loader.is_staging()) shards_[id].loader.reset(copy_);
    store(shards_[id], id == 0 ? CopyPhase::kDecided : CopyPhase::kComplete);
    shards_[id].damaged = false;
  }
  while (status_of(0).state.copy.is_handed_over()) interruptible_sleep(kStandbyPollInterval);
  const std::string old_cursors = shards_[0].loader.state().cursors;
  const bool was_loading = shards_[0].loader.state().loading;
  load_state();
  if (needs_copy_ || (!was_loading && shards_[0].loader.state().cursors == old_cursors))
    return log_("the standby has lost a part of the new copy; starting again");
  for (size_t id = 0; id < shards_.size(); ++id) log_("shard " + std::to_string(id) + " is following");
}

void StandbyLink::run() try {
  load_state();
  subscription_.renew(reached_ms());
  Subscription(source_, std::string(kReleasedLinkPrefix) + target_name_, 0, options_).cancel();
  while (true) {
    subscription_.renew_if_due(reached_ms());
    inspect_target();
    if (needs_copy_) begin_copy();
    const bool more = copy_ != 0 ? copy() : follow();
    if (!more) interruptible_sleep(kStandbyPollInterval);
  }
} catch (const std::runtime_error& error) {
  if (!mentions(error, "different cluster")) throw;
  unsubscribe();
  refuse_source("the source is a different cluster than before");
}

}  // namespace capstan::backup
