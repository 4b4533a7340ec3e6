#include "tools/export/export_reader.h"

#include <algorithm>

#include "base/clock.h"

namespace capstan::tools {

using backup::Change;
using backup::FeedCut;
using backup::Frame;
using Phase = ExportPosition::Phase;

namespace {

bool may_be_expiry(const Change& change) {
  if (change.type != Change::Type::kUpdate) return change.type == Change::Type::kReplace && change.body.empty();
  Decoder body(change.body);
  for (backup::ElementImage element; element.decode(body);) {
    if (element.kind != ElementKind::kField || !element.siblings.empty()) return false;
  }
  return !change.body.empty();
}

}  // namespace

ExportPosition subscribe_export(backup::FeedClient& source, const std::string& target_address,
                                const backup::ReadOptions& options) {
  ExportPosition position;
  position.subscriber = std::string(backup::kExportSubscriberPrefix) + target_address;
  source.with_current_table([&] {
    position.time_ms = source.read(0, {}).time_ms;
    backup::Subscription(source, position.subscriber, kExportLeaseMs, options).renew(position.time_ms);
    position.table = source.slot_table();
    position.feeds.clear();
    for (const Frame& frame : source.read_present()) position.feeds.push_back({frame.shard, frame.next, frame.time_ms});
  });
  return position;
}

void scan_source(backup::FeedClient& source, const backup::ReadOptions& options,
                 const std::function<bool(const ChangeBatch&, const ExportPosition&)>& visit) {
  ExportPosition position;
  KeyCopier copier(position, nullptr);
  source.with_current_table([&] {
    position.table = source.slot_table();
    for (bool goes_on = true; goes_on && position.copy.database != kBulkDatabase;) {
      Frame frame = source.read_first(position.table, copier.shard(), {{}, position.copy});
      options.pause_after(frame);
      ChangeBatch batch;
      copier.add_piece(std::move(frame), batch);
      position.databases = batch.new_map().value_or(position.databases);
      goes_on = visit(batch, position);
    }
  });
}

ExportReader::ExportReader(backup::FeedClient& source, const backup::ReadOptions& options, ExportPosition& position,
                           ChangedKeys* changed)
    : source_(source), options_(options), position_(position), copier_(position, changed) {
  enter(std::max(position.phase, Phase::kCopying));
}

void ExportReader::enter(Phase phase) {
  position_.phase = phase;
  const FeedCut::From after_copy = phase == Phase::kFollowing ? FeedCut::From::kCut : FeedCut::From::kAnywhere;
  cut_.emplace(position_.feeds, is_copying() ? FeedCut::From::kCopy : after_copy);
}

// The new shard of a split has its keys only once the cluster has the new table.
std::optional<ShardId> ExportReader::shard_to_copy() {
  if (!is_copying()) return std::nullopt;
  table_is_current_ = table_is_current_ || source_.current_table().ranges() == position_.table.ranges();
  return table_is_current_ ? std::optional(copier_.shard()) : std::nullopt;
}

// Returns the frame with the next piece of the copy, if there is one.
std::optional<Frame> ExportReader::read_frames() try {
  constexpr int64_t kPollDuringCopyMs = 100;
  constexpr size_t kRoundBytes = 2 << 20;
  const std::optional<ShardId> copied = shard_to_copy();
  std::optional<Frame> piece;
  const std::vector<ShardId> shards = position_.table.ids();
  size_t bytes = 0;
  has_more_ = false;
  for (size_t left = shards.size(); left > 0 && bytes < kRoundBytes; --left) {
    const ShardId shard = shards[next_shard_++ % shards.size()];
    const size_t feed = cut_->feed_of(shard).value();
    if (!cut_->wants_frame(feed)) continue;
    if (copied && shard != copied && monotonic_ms() - caught_up_ms_[shard] < kPollDuringCopyMs) continue;
    backup::FeedCursor cursor = cut_->next_read(feed);
    if (shard == copied) cursor.snapshot = position_.copy;
    Frame frame = source_.read(shard, cursor);
    if (!cut_->add(feed, frame)) throw backup::FeedGap("GAP a frame does not continue the previous one");
    caught_up_ms_[shard] = frame.caught_up ? monotonic_ms() : 0;
    bytes += frame.transactions.size();
    has_more_ |= !frame.caught_up || bytes >= kRoundBytes;
    if (shard == copied && frame.caught_up) piece = std::move(frame);
  }
  return piece;
} catch (const backup::FeedGap& gap) {
  // The target may then have the only copy of the newest data.
  if (gap.is_older_state()) throw;
  throw NeedsNewCopy(gap.what());
}

void ExportReader::read(ChangeBatch& batch) {
  const bool was_inside_key = position_.copy.inside_key;
  std::optional<Frame> piece = read_frames();
  if (cut_->holds_handover()) piece.reset();
  take_prefixes(batch);
  while (const std::optional<backup::Handover> handover = cut_->next_handover()) {
    cut_->cross(*handover);
    position_.table = handover->apply(position_.table);
    table_is_current_ = false;
    has_more_ = true;
    take_prefixes(batch);
  }
  if (position_.phase == Phase::kCatchingUp && cut_->is_whole()) position_.phase = Phase::kFollowing;
  if (position_.phase == Phase::kFollowing && position_.bulk_writes.empty())
    position_.time_ms = std::ranges::min_element(position_.feeds, {}, &FeedCut::Start::time_ms)->time_ms;
  is_caught_up_ &= !has_more_ && position_.is_consistent() && cut_->is_whole();
  has_more_ |= piece.has_value();
  if (!piece || position_.copy.inside_key != was_inside_key) return;
  options_.pause_after(*piece);
  copied_keys_ += copier_.add_piece(std::move(*piece), batch);
  if (copier_.is_done()) enter(Phase::kCatchingUp);
}

void ExportReader::take_prefixes(ChangeBatch& batch) {
  cut_->advance();
  const std::vector<FeedCut::Start> before = std::exchange(position_.feeds, {});
  is_caught_up_ = true;
  for (const ShardId shard : position_.table.ids()) {
    const size_t feed = cut_->feed_of(shard).value();
    Frame frame = cut_->take(feed);
    const std::string_view transactions = batch.own(std::move(frame.transactions));
    for_each_encoded<backup::Transaction>(transactions,
                                          [&](const auto& each) { add_changes(each.changes, shard, batch); });
    const backup::EarlyCommits& early = cut_->early_commits(feed);
    const auto known = std::ranges::find(before, shard, &FeedCut::Start::shard);
    // A weak write before an early commit may have overwritten it.
    if (!transactions.empty() || known == before.end() || known->early != early) {
      for (const auto& [id, changes] : early) add_changes(batch.own(changes), shard, batch);
    }
    position_.feeds.push_back({shard, frame.next, frame.time_ms, early});
    is_caught_up_ &= frame.caught_up;
  }
}

// Every shard has the functions and the DatabaseMap, and shard 0 never ends.
void ExportReader::add_changes(std::string_view changes, ShardId shard, ChangeBatch& batch) {
  const SlotRange slots = position_.table.slots_of(shard);
  try {
    require_notes(changes, Change::Type::kJsonPatches);
  } catch (const std::runtime_error& gap) {
    throw NeedsNewCopy(gap.what());
  }
  for_each_encoded<Change>(changes, [&](const Change& change) {
    if (change.database == kScriptDatabase || !change.affects(slots)) return;
    if (change.database == kBulkDatabase) return note_bulk_write(change, slots, position_);
    if (change.database == kFunctionDatabase && shard != 0) return;
    if (!may_be_expiry(change)) last_write_ms_ = monotonic_ms();
    const bool is_of_key = change.database < kUserDatabases && change.type != Change::Type::kClear;
    is_copying() && is_of_key ? copier_.add_change(change, batch) : batch.add(change, slots);
  });
}

bool ExportReader::can_commit(const ChangeBatch& batch) const {
  constexpr size_t kBulkBatchBytes = 8 << 20;
  if (position_.phase != Phase::kFollowing) return !cut_->is_inside_reordering() && !copier_.is_inside_document();
  return cut_->is_whole() && (position_.bulk_writes.empty() || batch.bytes() >= kBulkBatchBytes);
}

}  // namespace capstan::tools
