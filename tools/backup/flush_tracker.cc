#include "tools/backup/flush_tracker.h"

#include <algorithm>
#include <bit>

#include "base/hash.h"
#include "formats/feed/part_marks.h"

namespace capstan::backup {
namespace {

constexpr uint32_t kAllUserDatabases = (1U << kUserDatabases) - 1;
// No command of a client clears all of these.
constexpr uint32_t kClearedByRestore = 1U << kScriptDatabase | 1U << kFunctionDatabase | 1U << kBulkDatabase;

// A FLUSHALL that finds keys only in the last database looks like a FLUSHDB.
bool may_be_one_command(uint32_t a, uint32_t b) { return a == b || (a & b) == 1U << (kUserDatabases - 1); }

}  // namespace

void FlushTracker::KeySample::note(const Change& change, int64_t time_ms) {
  constexpr size_t kSampledKeys = 32;
  const bool deletes = change.type == Change::Type::kReplace && change.body.empty();
  if (!deletes && keys_.size() >= kSampledKeys) {
    unsampled_since_ms_ = std::min(unsampled_since_ms_, time_ms);
    return;
  }
  const uint64_t hash = hash64(change.key);
  const auto found = std::find_if(keys_.begin(), keys_.end(), [hash](const auto& key) { return key.hash == hash; });
  if (found == keys_.end()) {
    if (!deletes) keys_.push_back({hash, slot_of(change.key), time_ms});
  } else if (deletes) {
    keys_.erase(found);
  }
}

void FlushTracker::KeySample::move_to(KeySample& other, SlotRange slots) {
  const auto moves = [slots](const Key& key) { return slots.contains(key.slot); };
  std::ranges::copy_if(keys_, std::back_inserter(other.keys_), moves);
  std::erase_if(keys_, moves);
  other.unsampled_since_ms_ = std::min(other.unsampled_since_ms_, unsampled_since_ms_);
}

int64_t FlushTracker::KeySample::surely_has_keys_since() const {
  int64_t since_ms = INT64_MAX;
  for (const auto& key : keys_) since_ms = std::min(since_ms, key.since_ms);
  return since_ms;
}

void FlushTracker::add_backup_frame(const Frame& frame) {
  if (shards_.empty()) backup_started_ms_ = frame.time_ms;
  const auto [entry, is_new] = shards_.try_emplace(frame.shard);
  ShardState& shard = entry->second;
  if (is_new) shard.databases.fill(KeySample(true));
  add_frame(frame);
  // A key that no transaction has written is taken to be older than the backup.
  Decoder in(frame.snapshot);
  for (Change change; change.decode(in);) {
    if (change.database < kUserDatabases) shard.databases[change.database].note(change, backup_started_ms_ - 1);
  }
}

void FlushTracker::add_archive_frame(const Frame& frame) {
  if (!std::exchange(in_archive_, true)) {
    clearings_.clear();  // the archive repeats them
    for (auto& [id, shard] : shards_) shard = {.databases = shard.databases, .sampled = shard.sampled};
  }
  add_frame(frame);
}

void FlushTracker::add_frame(const Frame& frame) {
  ShardState& shard = shards_[frame.shard];
  Decoder in(frame.transactions);
  for (Transaction transaction; transaction.decode(in);) {
    if (!shard.seen.covers(transaction.dot)) add_transaction(frame.shard, shard, transaction);
  }
  shard.seen.merge(frame.next.clock);
  shard.sampled.merge(frame.next.clock);
  shard.reached_ms = std::max(shard.reached_ms, frame.time_ms);
  // A shard that is loading returns no frames. This ends a restore into a release that does not mark the end.
  if (frame.caught_up) end_restore(frame.shard, shard);
}

void FlushTracker::add_transaction(ShardId id, ShardState& shard, const Transaction& transaction) {
  const int64_t time_ms = transaction.time_ms;
  // A recovery stops at a shard's first late write, even if earlier times follow.
  shard.newest_ms = std::clamp(shard.newest_ms, time_ms, time_ms + kLongestFlushMs);
  if (transaction.changes.empty()) return;
  const bool samples = !shard.sampled.covers(transaction.dot);
  if (const std::optional<Handover> handover = Handover::of(transaction)) return add_handover(*handover, samples);
  shard.changed_ms = shard.newest_ms;
  shard.changed_in_backup = !samples;
  Databases cleared = 0;
  int64_t keys_since_ms = samples && in_archive_ ? INT64_MAX : 0;
  bool ends_restore = false;
  Decoder in(transaction.changes);
  for (Change change; change.decode(in);) {
    const bool clears = change.type == Change::Type::kClear;
    if (clears) cleared |= 1U << change.database;
    if (is_mark(change, kStartOfLoad) && !shard.restoring_since_ms) shard.restoring_since_ms = time_ms;
    ends_restore |= is_mark(change, kEndOfLoad);
    if (!samples || change.database >= kUserDatabases) continue;
    KeySample& sample = shard.databases[change.database];
    if (clears) {
      keys_since_ms = std::min(keys_since_ms, std::exchange(sample, KeySample(true)).may_have_keys_since());
    } else {
      sample.note(change, time_ms);
    }
  }
  if ((cleared & kClearedByRestore) == kClearedByRestore && !shard.restoring_since_ms)
    shard.restoring_since_ms = time_ms;
  cleared &= kAllUserDatabases;
  if (cleared != 0 && !shard.restoring_since_ms) {
    // FLUSHALL leaves out the empty databases before a shard's first with keys.
    const Databases databases = std::has_single_bit(cleared) ? cleared : kAllUserDatabases;
    // A recovery takes the commit of a transaction across shards even from behind later writes.
    remember({id, databases, keys_since_ms, {time_ms, PartMark::of(transaction.changes) ? time_ms : shard.newest_ms}});
  }
  if (ends_restore) end_restore(id, shard);
}

// The frames of a merge's target may come before the source's last.
void FlushTracker::add_handover(const Handover& handover, bool samples) {
  ShardState& source = shards_[handover.source];
  source.is_merged |= handover.ends_feed();
  if (handover.ends_feed()) return;
  ShardState& target = shards_[handover.target];
  if (handover.starts_feed()) target.split_off_ms = handover.time_ms;
  if (!samples) return;
  if (handover.starts_feed()) target.databases.fill(KeySample(true));
  for (Database database = 0; database < kUserDatabases; ++database) {
    if (handover.merges && !source.is_merged) {
      target.databases[database].add_unknown_keys();
    } else {
      source.databases[database].move_to(target.databases[database], handover.slots);
    }
  }
}

void FlushTracker::end_restore(ShardId id, ShardState& shard) {
  if (const std::optional<int64_t> since_ms = std::exchange(shard.restoring_since_ms, std::nullopt))
    remember({id, kAllUserDatabases, 0, {*since_ms, shard.changed_ms, true}, shard.changed_in_backup});
}

void FlushTracker::remember(const Clearing& clearing) {
  constexpr size_t kMaxClearings = 1 << 18;
  if (clearings_.size() == kMaxClearings) clearings_.pop_front();
  clearings_.push_back(clearing);
}

// A clearing belongs to the earliest recent command that should have deleted its keys, after those that have cleared
// its shard before. The age of the keys alone does not ensure that, because it may be unknown after a merge.
std::vector<FlushTracker::Command> FlushTracker::commands() const {
  std::vector<Clearing> clearings(clearings_.begin(), clearings_.end());
  for (const auto& [id, shard] : shards_) {
    if (shard.restoring_since_ms)
      clearings.push_back({id, kAllUserDatabases, 0, {*shard.restoring_since_ms, FlushSpan::kUnfinished, true}});
  }
  std::stable_sort(clearings.begin(), clearings.end(),
                   [](const Clearing& a, const Clearing& b) { return a.span.first_ms < b.span.first_ms; });
  std::vector<Command> found;
  for (const Clearing& clearing : clearings) {
    const int64_t earliest_ms = std::max(clearing.keys_since_ms, clearing.span.first_ms - kLongestFlushMs);
    const auto recent = std::partition_point(found.begin(), found.end(),
                                             [&](const Command& each) { return each.span.first_ms < earliest_ms; });
    auto command = found.end();
    for (auto each = recent; each != found.end(); ++each) {
      if (each->span.is_restore != clearing.span.is_restore || each->in_backup != clearing.in_backup ||
          !may_be_one_command(each->databases, clearing.databases))
        continue;
      const bool has_shard = std::ranges::contains(each->shards, clearing.shard);
      command = has_shard ? found.end() : std::min(command, each);
    }
    if (command == found.end())
      command = found.insert(command, {.span = clearing.span, .in_backup = clearing.in_backup});
    command->span.last_ms = std::max(command->span.last_ms, clearing.span.last_ms);
    command->databases |= clearing.databases;
    command->shards.push_back(clearing.shard);
  }
  return found;
}

// Whether the frames end before the command has reached a shard that it must clear.
bool FlushTracker::is_unfinished(const Command& command) const {
  if (command.in_backup) return false;
  for (const auto& [id, shard] : shards_) {
    if (shard.is_merged || shard.reached_ms > command.span.first_ms + kLongestFlushMs) continue;
    if (std::ranges::contains(command.shards, id)) continue;
    if (command.span.is_restore && shard.split_off_ms <= command.span.first_ms) return true;
    for (Database database = 0; database < kUserDatabases; ++database) {
      const bool applies = (command.databases >> database & 1) != 0;
      if (applies && shard.databases[database].surely_has_keys_since() < command.span.first_ms) return true;
    }
  }
  return false;
}

std::vector<FlushSpan> FlushTracker::spans() const {
  std::vector<FlushSpan> found;
  for (const Command& command : commands()) {
    if (found.empty() || command.span.first_ms > found.back().last_ms) found.push_back(command.span);
    FlushSpan& span = found.back();
    span.last_ms = is_unfinished(command) ? FlushSpan::kUnfinished : std::max(span.last_ms, command.span.last_ms);
    span.is_restore |= command.span.is_restore;
  }
  return found;
}

std::optional<FlushSpan> FlushTracker::unfinished() const {
  const std::vector<FlushSpan> all = spans();
  if (all.empty() || all.back().last_ms != FlushSpan::kUnfinished) return std::nullopt;
  return all.back();
}

bool FlushTracker::may_have_keys() const {
  for (const auto& [id, shard] : shards_) {
    for (const KeySample& sample : shard.databases) {
      if (sample.may_have_keys_since() != INT64_MAX) return true;
    }
  }
  return false;
}

}  // namespace capstan::backup
