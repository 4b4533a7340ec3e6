#include "tools/backup/standby_link.h"

#include <algorithm>
#include <map>
#include <utility>

#include "base/clock.h"
#include "formats/feed/database_marks.h"
#include "formats/feed/group_mark.h"
#include "formats/feed/load_marks.h"
#include "tools/backup/interrupt.h"
#include "tools/backup/link_table.h"
#include "tools/backup/load_batches.h"

namespace capstan::backup {
namespace {

using CopyPhase = StagedCopy::Phase;

constexpr const char* kOtherSourceError = "the source is a different cluster than before";
constexpr int64_t kStandbyLeaseMs = 86'400'000;
constexpr int64_t kIdleCommitMs = 1000;  // keeps the reported lag current
constexpr int64_t kIdleStageMs = 10'000;
constexpr size_t kStagedBatchBytes = 256 << 10;
constexpr std::chrono::milliseconds kStandbyPollInterval(20);
// A shard's stored cursors end with its early commits: this byte, a feed's index and a transaction's ID for each.
// The further cursors of a source with more shards would begin with the size of a clock instead.
constexpr uint8_t kEarlyCommitTag = 0;

// The standby's keys cannot be read, so the copy has to begin again.
struct DamagedStandby : std::exception {};

// Waits while a promotion of the shard is undecided.
StandbyStatus unfenced_status(FeedClient& target, ShardId shard, const Log& log) {
  for (bool first = true;; first = false) {
    StandbyStatus status = standby_step(target, shard, "status");
    if (!status.is_fenced()) return status;
    if (first) log("waiting for the standby: " + std::string(kFencedError));
    interruptible_sleep(kStandbyPollInterval);
  }
}

// Also waits until the shard has installed any copy that it was given.
StandbyStatus settled_status(FeedClient& target, ShardId shard, const Log& log) {
  while (true) {
    StandbyStatus status = unfenced_status(target, shard, log);
    if (!status.state.copy.is_handed_over()) return status;
    interruptible_sleep(kStandbyPollInterval);
  }
}

// Whether the changes empty a database, or start a load such as an import.
bool is_flush(std::string_view changes) {
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    if ((change.type == Change::Type::kClear && !holds_code(change.database)) || is_mark(change, kStartOfLoad))
      return true;
  }
  return false;
}

uint64_t count_flushes(const Frame& frame) {
  uint64_t flushes = 0;
  Decoder in(frame.transactions);
  for (Transaction transaction; transaction.decode(in);) flushes += is_flush(transaction.changes);
  return flushes;
}

// Whether the changes affect keys both inside and outside the slots, and are not those of independent commands.
bool straddles(std::string_view changes, SlotRange slots) {
  bool inside = false;
  bool outside = false;
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    if (is_swap(change)) return true;
    if (is_mark(change, kGroupMark)) return false;
    if (!holds_code(change.database)) (change.affects(slots) ? inside : outside) = true;
  }
  return inside && outside;
}

// Whether a transaction of the frame has a part in another feed: at another source shard, or for other slots.
bool spans_feeds(const Frame& frame, SlotRange slots, SlotRange source_slots) {
  Decoder in(frame.transactions);
  for (Transaction transaction; transaction.decode(in);) {
    const std::optional<PartMark> mark = PartMark::of(transaction.changes);
    if (mark && mark->step == PartMark::Step::kDecision) return true;
    if (slots != source_slots && straddles(transaction.changes, slots)) return true;
  }
  return false;
}

uint64_t cost_of_frame(const Frame& frame) {
  BatchCost cost;
  Decoder in(frame.transactions);
  for (Transaction transaction; transaction.decode(in);) cost.add(transaction.changes);
  return cost.bytes();
}

}  // namespace

void check_standby_target(FeedClient& target, const Log& log) {
  for (const ShardId shard : target.slot_table().ids()) {
    if (settled_status(target, shard, log).is_promoted()) {
      throw std::runtime_error(
          "the target has been promoted and holds data of its own now, so this link must stay stopped; "
          "only CAPSTAN DEMOTE makes the target a standby again");
    }
  }
  for (const ShardId shard : target.slot_table().ids()) {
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
      subscription_(source, std::string(kLinkSubscriberPrefix) + target_name_, kStandbyLeaseMs, options) {
  if (source.status(0).log == target.status(0).log) throw std::runtime_error("source and target are the same cluster");
  check_standby_target(target, log_);
  const auto attach = [&](ShardId shard) {
    const TargetState state = settled_status(target, shard, log_).target;
    return ShardLoader(target, shard, state, TargetState::Role::kStandby, state.role == TargetState::Role::kStandby);
  };
  for (ShardLoader& loader : attach_loaders(target, attach)) shards_.push_back({std::move(loader), {}});
}

void StandbyLink::set_table(const SlotTable& table) {
  if (std::exchange(table_, table).ranges() == table.ranges() && !feeds_.empty()) return;
  const Clock origin = feeds_.empty() ? Clock() : feeds_[0]->origin;  // shard 0 never ends
  cut_.reset();
  feeds_.clear();
  for (TargetShard& shard : shards_) shard.feeds.clear();
  size_t target = 0;
  for (const Overlap& overlap : overlaps(table_, target_.slot_table())) {
    target += shards_[target].loader.shard() != overlap.target;
    shards_[target].feeds.push_back({overlap, target});
  }
  for (TargetShard& shard : shards_) {
    for (Feed& feed : shard.feeds) feeds_.push_back(&feed);
  }
  feeds_[0]->origin = origin;
}

// --- the standby's state

StandbyStatus StandbyLink::status_of(size_t shard) {
  StandbyStatus status = unfenced_status(target_, shards_[shard].loader.shard(), log_);
  if (status.is_promoted()) throw Promoted("the target has been promoted");
  if (status.target.role == TargetState::Role::kPrimary)
    throw std::runtime_error("the target is no longer a standby, but was not promoted: it may have lost its data");
  if (status.target.loader != shards_[shard].loader.state().loader)
    throw std::runtime_error("another process has taken over the target");
  return status;
}

void StandbyLink::await_promotion() try {
  bool announced = false;
  for (size_t shard = 0; shard < shards_.size();) {
    try {
      status_of(shard);
    } catch (const Promoted&) {
      ++shard;
      continue;
    }
    if (!std::exchange(announced, true)) log_("only some shards have been promoted; repeat CAPSTAN PROMOTE");
    interruptible_sleep(kStandbyPollInterval);
  }
} catch (const Interrupted&) {
  throw std::runtime_error("stopped while only some shards were known to be promoted; repeat CAPSTAN PROMOTE");
}

// Goes on from what the standby has stored: with its staged copy if that can be resumed, or else with its visible data.
void StandbyLink::load_state() {
  std::vector<TargetState> visible;
  std::vector<StagedCopy> staged;
  for (size_t id = 0; id < shards_.size(); ++id) {
    const StandbyStatus status = status_of(id);
    shards_[id].loader.adopt(visible.emplace_back(status.target));
    shards_[id].weak_records = status.state.weak_records;
    staged.push_back(status.state.copy);
  }
  const std::optional<SlotTable> table = table_of_cursors(visible, source_.slot_table());
  set_table(table.value_or(source_.slot_table()));
  needs_copy_ = outdated_ = !table;
  for (size_t id = 0; id < shards_.size(); ++id) {
    load_cursors(shards_[id], outdated_ ? "" : visible[id].cursors, visible[id].source_time_ms);
    needs_copy_ |= visible[id].loading || visible[id].cursors.empty();
  }
  for (Feed* const feed : feeds_) {
    feed->origin = feed->cursor.clock;
    feed->needs_snapshot = false;
  }
  copy_ = 0;
  caught_up_ms_ = 0;
  joint_since_ms_.reset();
  if (outdated_ || !resume_copy(staged)) start_cut(FeedCut::From::kCut);
}

// A copy cannot cross a handover, so only one with the source's present table is of use.
bool StandbyLink::resume_copy(const std::vector<StagedCopy>& staged) {
  const SlotTable& present = source_.slot_table();
  const bool changes_table = present.ranges() != table_.ranges();
  std::optional<uint64_t> resumed;
  for (size_t id = 0; id < shards_.size(); ++id) {
    if (shards_[id].loader.state().loading) {
      if (changes_table) return false;
      continue;
    }
    const StagedCopy& copy = staged[id];
    Decoder cursors(copy.cursors);
    const std::optional<SlotTable> table = decode_link_table(cursors);
    const bool fits = table ? table->ranges() == present.ranges() : !is_resharded(present);
    if (!copy.resumable || !fits || resumed.value_or(copy.id) != copy.id) return false;
    resumed = copy.id;
  }
  copy_ = resumed.value_or(0);
  if (copy_ == 0) return false;
  log_("resuming the new copy");
  outdated_ = changes_table;
  set_table(present);
  cut_.reset();
  needs_copy_ = false;
  for (size_t id = 0; id < shards_.size(); ++id) {
    TargetShard& shard = shards_[id];
    if (shard.loader.state().loading) continue;
    shard.loader.reset(copy_);
    shard.weak_records = staged[id].weak_records;
    load_cursors(shard, staged[id].cursors, staged[id].source_time_ms);
  }
  return true;
}

void StandbyLink::load_cursors(TargetShard& shard, const std::string& cursors, int64_t time_ms) {
  Decoder in(cursors);
  decode_link_table(in);
  for (Feed& feed : shard.feeds) {
    feed.cursor = cursors.empty() ? FeedCursor{{}, SnapshotPosition()} : FeedCursor::decode(in);
    feed.time_ms = time_ms;
    feed.behind = true;
    feed.flushes = 0;
    feed.diff.reset();
    feed.early.clear();
  }
  while (in.remaining() > 0) {
    const bool is_early_commit = in.u8() == kEarlyCommitTag;
    const uint64_t feed = in.varint();
    const std::string_view id = in.bytes();
    if (!is_early_commit || feed >= shard.feeds.size()) in.fail();
    if (in.ok()) shard.feeds[feed].early.emplace(id, "");
  }
  if (!in.done()) throw ReplyError(kOtherSourceError, ErrorKind::kOtherCluster);
}

std::string StandbyLink::cursors_of(const TargetShard& shard) const {
  std::string cursors;
  Encoder out(cursors);
  encode_link_table(table_, out);
  for (const Feed& feed : shard.feeds) feed.cursor.encode(out);
  for (size_t feed = 0; feed < shard.feeds.size(); ++feed) {
    for (const auto& [id, changes] : shard.feeds[feed].early) {
      out.u8(kEarlyCommitTag);
      out.varint(feed);
      out.bytes(id);
    }
  }
  return cursors;
}

void StandbyLink::store(TargetShard& shard, CopyPhase phase) {
  const std::string cursors = cursors_of(shard);
  int64_t time_ms = INT64_MAX;
  for (const Feed& feed : shard.feeds) time_ms = std::min(time_ms, feed.time_ms);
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
  for (size_t shard = 0; shard < (copy_ == 0 ? shards_.size() : 1); ++shard) {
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

std::optional<Frame> StandbyLink::read(Feed& feed, const FeedCursor& cursor) try {
  const auto [shard, target, slots] = feed.overlap;
  if (is_copying()) source_.delay_handovers(table_);
  Frame frame =
      cursor.clock.empty() ? source_.read_first(table_, shard, cursor, slots) : source_.read(shard, cursor, slots);
  feed.behind = !frame.caught_up || frame.next.snapshot.has_value();
  // The source checks this only for a cursor that has a clock.
  const auto is_known = [&](const Dot& dot) { return frame.next.clock[dot.log] != 0; };
  if (cursor.clock.empty() && !feed.origin.empty() && std::none_of(feed.origin.begin(), feed.origin.end(), is_known))
    throw ReplyError(kOtherSourceError, ErrorKind::kOtherCluster);
  if (is_copying() && !Handover::in(frame, cursor.clock).empty()) throw TableChanged();
  return frame;
} catch (const TableChanged&) {
  give_up_table();
  return std::nullopt;
} catch (const FeedGap& gap) {
  // The subscription stays: a restarted link needs the source's feed to notice this again.
  if (gap.is_older_state()) refuse_source("the source has gone back to an older state");
  log_("GAP: source shard " + std::to_string(feed.overlap.source) + " no longer has the next changes for shard " +
       std::to_string(feed.overlap.target) + "; copying it again");
  feed.needs_snapshot = needs_copy_ = true;
  return std::nullopt;
}

// The feeds of a copy are no cut, so they cannot cross a handover. The next copy takes snapshots with the new table.
void StandbyLink::give_up_table() {
  if (!needs_copy_) log_("the source has split or merged shards during the copy; copying it again");
  outdated_ = needs_copy_ = true;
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
}

// Few large staged batches are quicker to install. A loading shard stores its cursors with the keys that it erases.
void StandbyLink::store_if_due(TargetShard& shard) {
  const ShardLoader& loader = shard.loader;
  const int64_t idle_ms = monotonic_ms() - shard.committed_ms;
  const bool due = loader.is_staging()
                       ? loader.queued_bytes() >= kStagedBatchBytes || idle_ms >= kIdleStageMs
                       : loader.queued_bytes() > 0 || loader.state().loading || idle_ms >= kIdleCommitMs;
  if (due) store(shard);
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
} catch (const ReplyError& error) {
  if (!error.is(ErrorKind::kDamaged)) throw;
  log_("shard " + std::to_string(feed.overlap.target) + " of the standby has damaged keys; copying all of it");
  shard.damaged = needs_copy_ = true;
  throw DamagedStandby();
}

// --- following

void StandbyLink::start_cut(FeedCut::From from) {
  std::vector<FeedCut::Start> starts;
  for (Feed* const feed : feeds_) {
    if (from == FeedCut::From::kAnywhere) feed->early.clear();  // the copy has gone past them
    starts.push_back({feed->overlap.source, feed->cursor, feed->time_ms, feed->early});
  }
  cut_.emplace(starts, from);
}

// All feeds are read before any is applied, so that a gap in one does not leave it behind the others.
std::vector<Frame> StandbyLink::advance_cut() {
  read_a_load_ = false;
  for (size_t i = 0; i < feeds_.size(); ++i) {
    const std::optional<Frame> frame = cut_->wants_frame(i) ? read(*feeds_[i], cut_->next_read(i)) : std::nullopt;
    if (!frame) continue;
    cut_->add(i, *frame);
    read_a_load_ |= is_copying() && starts_a_load(frame->transactions);
  }
  cut_->advance();
  std::vector<Frame> frames;
  for (size_t i = 0; i < feeds_.size(); ++i) {
    const Frame& frame = frames.emplace_back(cut_->take(i));
    const uint64_t flushes = count_flushes(frame);
    feeds_[i]->flushes += flushes;
    const bool flushes_early =
        std::ranges::any_of(cut_->early_commits(i), [](const auto& early) { return is_flush(early.second); });
    const bool is_one_record = feeds_.size() == 1 && frame.caught_up;
    needs_copy_ |= !is_copying() && !is_one_record && (flushes > 0 || flushes_early);
  }
  return frames;
}

// Returns whether the frames must be applied in one step, and begins a joint copy unless one record can do that. A
// frame that is too large for one record needs a joint copy too.
bool StandbyLink::join_if_needed(const std::vector<Frame>& frames, bool crosses) {
  if (copy_ != 0) return false;
  bool spans = false;
  uint64_t total_cost = 0;
  uint64_t largest_cost = 0;
  for (size_t i = 0; i < feeds_.size(); ++i) {
    const Overlap& overlap = feeds_[i]->overlap;
    spans = spans || spans_feeds(frames[i], overlap.slots, table_.slots_of(overlap.source));
    const uint64_t cost = cost_of_frame(frames[i]);
    total_cost += cost;
    largest_cost = std::max(largest_cost, cost);
  }
  const bool fits = (!spans || shards_.size() == 1) && (spans ? total_cost : largest_cost) <= kMaxVisibleBatchCost;
  if (!crosses && cut_->is_whole() && fits) return spans;
  copy_ = random_identity();
  joint_since_ms_ = monotonic_ms();
  for (TargetShard& shard : shards_) shard.loader.reset(copy_);
  return false;
}

bool StandbyLink::follow() {
  const std::vector<Frame> frames = advance_cut();
  const std::optional<Handover> handover = cut_->next_handover();
  if (handover && cut_->is_inside_reordering()) give_up_table();
  if (needs_copy_) return true;
  release_retired_if_due();
  const bool crosses = handover && cut_->is_whole();
  const bool in_one_record = join_if_needed(frames, crosses);
  for (size_t i = 0; i < feeds_.size(); ++i) {
    Feed& feed = *feeds_[i];
    TargetShard& shard = shards_[feed.target];
    load(shard, feed, frames[i]);
    // A weak write before an early commit may have overwritten it.
    if (!frames[i].transactions.empty() || feed.early != cut_->early_commits(i)) {
      feed.early = cut_->early_commits(i);
      for (const auto& [id, changes] : feed.early) shard.loader.add(changes, feed.overlap.slots);
    }
    if (!in_one_record) store_if_due(shard);
  }
  if (in_one_record) store(shards_[0]);
  if (!crosses && (copy_ == 0 || !copy_is_consistent())) return is_behind();
  if (crosses) cross(*handover);
  install_copy();
  return true;
}

// All feeds of a source shard are at the same place, because the cut is whole.
void StandbyLink::cross(const Handover& handover) {
  std::map<ShardId, FeedCut::Start> places;
  for (const Feed* const feed : feeds_) places[feed->overlap.source] = {0, feed->cursor, feed->time_ms, feed->early};
  cut_->cross(handover);
  for (const ShardId shard : {handover.source, handover.target}) {
    const Frame frame = cut_->take(*cut_->feed_of(shard));
    places[shard] = {0, frame.next, frame.time_ms};
  }
  set_table(handover.apply(table_));
  for (Feed* const feed : feeds_) {
    const FeedCut::Start& place = places.at(feed->overlap.source);
    feed->cursor = place.cursor;
    feed->time_ms = place.time_ms;
    feed->early = place.early;
  }
}

void StandbyLink::release_retired_if_due() {
  if (is_copying() || is_behind() || cut_->holds_handover() || monotonic_ms() - released_ms_ < kIdleCommitMs) return;
  subscription_.release_retired();
  released_ms_ = monotonic_ms();
}

bool StandbyLink::is_behind() const { return std::ranges::any_of(feeds_, &Feed::behind); }

// --- copying

// Every feed starts again from the visible data, unless the source's table has changed since.
void StandbyLink::begin_copy() {
  const SlotTable present = source_.current_table();
  outdated_ |= present.ranges() != table_.ranges();
  set_table(present);
  subscription_.renew(reached_ms());
  copy_ = random_identity();
  needs_copy_ = false;
  caught_up_ms_ = 0;
  cut_.reset();
  joint_since_ms_.reset();
  for (size_t id = 0; id < shards_.size(); ++id) {
    TargetShard& shard = shards_[id];
    const TargetState& visible = shard.loader.state();
    const StandbyStatus status = status_of(id);
    shard.weak_records = visible.loading ? status.state.weak_records : status.weak_records;
    const bool diverged = shard.weak_records != status.state.weak_records;
    if (diverged)
      log_("shard " + std::to_string(shard.loader.shard()) + " of the standby has taken weak writes; copying it again");
    shard.loader.reset(visible.loading ? 0 : copy_);
    load_cursors(shard, outdated_ ? "" : visible.cursors, visible.source_time_ms);
    for (Feed& feed : shard.feeds) {
      if (!feed.cursor.clock.empty()) feed.origin = feed.cursor.clock;
      if (feed.needs_snapshot || diverged || shard.damaged) feed.cursor = {{}, SnapshotPosition()};
    }
    if (shard.damaged) shard.loader.clear(shard.loader.slots());
    if (shard.loader.is_staging()) store(shard);
  }
}

bool StandbyLink::copy() try {
  for (Feed* const feed : feeds_) {
    const std::optional<Frame> frame = read(*feed, feed->cursor);
    if (!frame) continue;
    feed->flushes += count_flushes(*frame);
    TargetShard& shard = shards_[feed->target];
    load(shard, *feed, *frame);
    store_if_due(shard);
    options_.pause_after(*frame);
  }
  if (!needs_copy_ && !is_behind()) start_cut(FeedCut::From::kAnywhere);
  return true;
} catch (const DamagedStandby&) {
  return true;
}

// A FLUSHALL may reach the source's shards at slightly different times. It may also have been meant for only some.
bool StandbyLink::copy_is_consistent() {
  constexpr int64_t kFlushSkewMs = 1000;
  constexpr int64_t kLongestJointCopyMs = 500;
  if (!cut_->is_whole()) return false;
  if (joint_since_ms_) return !is_behind() || monotonic_ms() - *joint_since_ms_ >= kLongestJointCopyMs;
  if (is_behind() || read_a_load_) return false;
  const auto is_flushed_alike = [this](const Feed* feed) { return feed->flushes == feeds_[0]->flushes; };
  if (caught_up_ms_ == 0) caught_up_ms_ = monotonic_ms();
  return std::ranges::all_of(feeds_, is_flushed_alike) || monotonic_ms() - caught_up_ms_ >= kFlushSkewMs;
}

// Shard 0 comes last, because its record decides for all.
void StandbyLink::install_copy() {
  for (size_t id = shards_.size(); id-- > 0;) {
    if (!shards_[id].loader.is_staging()) shards_[id].loader.reset(copy_);
    store(shards_[id], id == 0 ? CopyPhase::kDecided : CopyPhase::kComplete);
    shards_[id].damaged = false;
  }
  while (status_of(0).state.copy.is_handed_over()) interruptible_sleep(kStandbyPollInterval);
  const std::string new_cursors = cursors_of(shards_[0]);
  const bool was_joint = joint_since_ms_.has_value();
  load_state();
  if (needs_copy_ || shards_[0].loader.state().cursors != new_cursors)
    return log_("the standby has lost a part of the new copy; starting again");
  if (was_joint) return;
  for (const ShardId id : target_.slot_table().ids()) log_("shard " + std::to_string(id) + " is following");
}

void StandbyLink::run() try {
  load_state();
  subscription_.renew(reached_ms(), table_.ids());
  Subscription(source_, std::string(kReleasedLinkPrefix) + target_name_, 0, options_).cancel();
  while (true) {
    subscription_.renew_if_due(reached_ms(), table_.ids());
    inspect_target();
    if (needs_copy_) begin_copy();
    const bool more = cut_ ? follow() : copy();
    if (!more) interruptible_sleep(kStandbyPollInterval);
  }
} catch (const ReplyError& error) {
  if (!error.is(ErrorKind::kOtherCluster)) throw;
  unsubscribe();
  refuse_source(kOtherSourceError);
}

}  // namespace capstan::backup
