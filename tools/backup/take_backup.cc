#include "tools/backup/take_backup.h"

#include <absl/cleanup/cleanup.h>

#include <algorithm>

#include "base/clock.h"
#include "tools/backup/feed_cut.h"
#include "tools/backup/flush_tracker.h"
#include "tools/backup/interrupt.h"
#include "tools/backup/ownership.h"
#include "tools/connection/printable.h"

namespace capstan::backup {
namespace {

// Two tools that start in the same microsecond must not write, or discard, each other's files. So the ID is a random
// time in the near future. Waiting for that time keeps the IDs of successive backups in order.
std::string choose_backup_id(const Catalog& catalog) {
  constexpr std::chrono::milliseconds kSpread(50);
  std::string id = catalog.next_id(kSpread);
  interruptible_sleep(kSpread);
  return id;
}

Frame read_unmoved(FeedClient& source, const SlotTable& table, ShardId shard, const FeedCursor& cursor) {
  source.delay_handovers(table);
  if (cursor.clock.empty()) return source.read_first(table, shard, cursor);
  Frame frame = source.read(shard, cursor);
  if (!Handover::in(frame, cursor.clock).empty()) throw TableChanged();
  return frame;
}

// A standby may install copies all the time. The FlushTracker must see each on all shards or on none.
// The cursors are in the order of the table's ids.
std::vector<FeedCursor> first_cursors(FeedClient& source, const SlotTable& table) {
  std::vector<FeedCursor> cursors(table.size());
  const auto read_round = [&] {
    bool quiet = true;
    for (size_t i = 0; i < cursors.size(); ++i) {
      const Frame frame = read_unmoved(source, table, table.ids()[i], cursors[i]);
      quiet &= !cursors[i].clock.empty() && frame.caught_up && !starts_a_load(frame.transactions);
      cursors[i] = frame.next;
    }
    return quiet;
  };
  for (bool aligned = source.status(0).target.role != TargetState::Role::kStandby; !aligned;) aligned = read_round();
  for (FeedCursor& cursor : cursors) cursor.snapshot.emplace();
  return cursors;
}

// The size of the source's data files. A shard's figure is null for a moment after a start or a split.
uint64_t source_bytes(const JsonTransport& commands) try {
  constexpr int kAttempts = 20;
  for (int attempt = 1;; ++attempt) {
    uint64_t sum = 0;
    bool is_complete = true;
    for (const tools::Json& row : commands({"CAPSTAN", "SHARDS"})) {
      const tools::Json shard = tools::to_object(row);
      const tools::Json& bytes = shard.at("bytes");
      is_complete &= bytes.is_number();
      if (bytes.is_number()) sum += bytes.get<uint64_t>();
    }
    if (is_complete || attempt == kAttempts) return sum;
    interruptible_sleep(std::chrono::milliseconds(100));
  }
} catch (const ReplyError&) {
  return 0;  // the user may lack the permission
}

// A backup has one slot table. It delays splits and merges, and throws TableChanged if one comes all the same.
class BackupWriter {
 public:
  BackupWriter(FeedClient& source, const JsonTransport& commands, const Catalog& catalog)
      : source_(source),
        table_(source.slot_table()),
        store_(catalog.store()),
        backup_{.id = choose_backup_id(catalog), .manifest = {table_.size()}, .generation = catalog.generation()},
        file_(store_.create(backup_.data().name)),
        cursors_(first_cursors(source, table_)) {
    file_->set_size_estimate([commands] { return source_bytes(commands); });
    if (!is_resharded(table_)) return;
    backup_.manifest.changed_table = table_;
    encoder_.mark_resharded();
  }

  bool has_all_keys() const {
    return std::none_of(cursors_.begin(), cursors_.end(), [](const auto& each) { return each.snapshot.has_value(); });
  }
  // Whether a flush has cleared some of the shards, and not yet the others.
  bool is_inside_flush() const { return flushes_.unfinished().has_value(); }
  // Whether the backup has all keys, and no part of a transaction without the others.
  bool is_whole() const { return cut_ && cut_->is_whole(); }
  uint64_t keys() const { return backup_.manifest.keys; }
  // Changes whenever the copying advances, also within a large key. Following the clients' writes does not count.
  std::string copy_position() const {
    std::string position;
    for (const FeedCursor& cursor : cursors_) position += to_bytes(FeedCursor{{}, cursor.snapshot});
    return position;
  }

  // Reads one frame of each shard. Finished shards keep following their changes, so that all end at about the same
  // time. Returns the time that all have reached.
  int64_t copy_round(const ReadOptions& options) {
    Manifest& manifest = backup_.manifest;
    int64_t reached_ms = INT64_MAX;
    for (size_t i = 0; i < cursors_.size(); ++i) {
      const Frame frame = read(i, cursors_[i]);
      write_frame(i, frame);
      reached_ms = std::min(reached_ms, frame.time_ms);
      options.pause_after(frame);
    }
    if (manifest.started_ms == 0) manifest.started_ms = reached_ms;
    if (has_all_keys()) start_cut();
    return reached_ms;
  }

  // As copy_round(), but writes only the changes that enter the cut. Precondition: has_all_keys().
  int64_t cut_round() {
    for (size_t i = 0; i < cursors_.size(); ++i) {
      if (cut_->wants_frame(i)) cut_->add(i, read(i, cut_->next_read(i)));
    }
    cut_->advance();
    int64_t reached_ms = INT64_MAX;
    for (size_t i = 0; i < cursors_.size(); ++i) {
      const Frame frame = cut_->take(i);
      write_frame(i, frame);
      reached_ms = std::min(reached_ms, frame.time_ms);
    }
    return reached_ms;
  }

  // Precondition: is_whole().
  Backup commit(const JsonTransport& commands) {
    write_early_commits();
    if (!flushes_.may_have_keys()) backup_.manifest.keys = 0;  // a flush has deleted the keys that were copied
    backup_.manifest.data_checksum = encoder_.finish();
    write_blocks();
    file_->commit();
    absl::Cleanup discard = [this] {
      try_remove(store_, backup_.data().name);
      if (backup_.has_users) try_remove(store_, backup_.users().name);
    };
    backup_.has_users = back_up_users(commands, store_, backup_);
    // A backup takes long enough for the location to change hands, and for the source to be replaced.
    ShardClocks end;
    for (size_t i = 0; i < cursors_.size(); ++i) end[table_.ids()[i]] = cursors_[i].clock;
    write_as_owner(store_, source_, [&](const Catalog& catalog) {
      if (catalog.generation() != backup_.generation || !has_writes_of(source_, end))
        throw TemporaryError("the location was adopted or the source lost data during the backup; run it again");
      if (store_.list(backup_.data().name).empty())
        throw TemporaryError("the backup was pruned before it was complete");
      std::move(discard).Cancel();
      write_manifest();
    });
    return backup_;
  }

 private:
  // A feed is named by its place among the table's ids.
  Frame read(size_t feed, const FeedCursor& cursor) {
    return read_unmoved(source_, table_, table_.ids()[feed], cursor);
  }

  void write_frame(size_t feed, const Frame& frame) {
    cursors_[feed] = frame.next;
    flushes_.add_backup_frame(frame);
    encoder_.add(frame);
    write_blocks();
    backup_.manifest.keys += frame.snapshot_keys;
    backup_.manifest.finished_ms = std::max(backup_.manifest.finished_ms, frame.time_ms);
  }

  void start_cut() {
    std::vector<FeedCut::Start> starts;
    for (size_t i = 0; i < cursors_.size(); ++i) starts.push_back({table_.ids()[i], cursors_[i]});
    cut_.emplace(starts, FeedCut::From::kAnywhere);
  }

  // Each is the snapshot of a frame of its own, so that it does not move the shard's clock.
  void write_early_commits() {
    for (size_t i = 0; i < cursors_.size(); ++i) {
      for (const auto& [id, changes] : cut_->early_commits(i))
        write_frame(i, {.shard = table_.ids()[i], .from = cursors_[i].clock, .next = cursors_[i], .snapshot = changes});
    }
  }

  void write_manifest() {
    BlockEncoder manifest;
    if (is_resharded(table_)) manifest.mark_resharded();
    manifest.add(backup_.manifest);
    manifest.finish();
    store_.put(backup_.manifest_name(), manifest.take());
  }

  void write_blocks() {
    backup_.bytes += encoder_.size();
    file_->append(encoder_.take());
  }

  FeedClient& source_;
  const SlotTable table_;
  ObjectStore& store_;
  Backup backup_;
  std::unique_ptr<ObjectWriter> file_;
  BlockEncoder encoder_;
  std::vector<FeedCursor> cursors_;  // of the frames written
  std::optional<FeedCut> cut_;       // once it has all keys
  FlushTracker flushes_;
};

// The time limit is also for clients that keep flushing single nodes. Readers of such a backup see that it is partial.
void reach_cut(BackupWriter& writer, Subscription& subscription) {
  constexpr std::chrono::milliseconds kPollInterval(20);
  const int64_t deadline_ms = monotonic_ms() + 2 * FlushTracker::kLongestFlushMs;
  for (bool first = true; !writer.is_whole() || writer.is_inside_flush(); first = false) {
    if (monotonic_ms() >= deadline_ms) {
      if (writer.is_whole()) return;
      throw TemporaryError("a transaction across shards stays in doubt; see CAPSTAN TRANSACTIONS");
    }
    if (!first) interruptible_sleep(kPollInterval);
    subscription.renew_if_due(writer.cut_round());
  }
}

Backup write_backup(FeedClient& source, const JsonTransport& commands, const Catalog& catalog,
                    Subscription& subscription, const ReadOptions& options,
                    const std::function<void(double fraction)>& progress) {
  uint64_t total = 1;
  for (const ShardId shard : source.slot_table().ids()) total += source.status(shard).keys;
  subscription.renew(0);
  BackupWriter writer(source, commands, catalog);
  while (!writer.has_all_keys()) {
    const std::string position = writer.copy_position();
    subscription.renew_if_due(writer.copy_round(options));
    if (writer.copy_position() == position) continue;
    progress(writer.has_all_keys() ? 1 : static_cast<double>(writer.keys()) / static_cast<double>(total));
  }
  reach_cut(writer, subscription);
  return writer.commit(commands);
}

}  // namespace

Backup take_backup(FeedClient& source, const JsonTransport& commands, ObjectStore& store, const ReadOptions& options,
                   const Progress& progress) {
  constexpr int kAttempts = 3;
  constexpr int64_t kLeaseMs = 300'000;
  const Catalog catalog(store);
  require_owner(catalog, source);
  Subscription subscription(source, std::string(kBackupSubscriberPrefix) + Backup::new_id(), kLeaseMs, options);
  const absl::Cleanup unsubscribe = [&] { subscription.try_cancel(); };
  for (int attempt = 1;; ++attempt) {
    const auto show = [&](double done) { progress(done, attempt == 1 ? "copying" : "copying again after a gap"); };
    try {
      Backup backup;
      source.with_current_table([&] { backup = write_backup(source, commands, catalog, subscription, options, show); });
      return backup;
    } catch (const FeedGap& gap) {
      if (attempt == kAttempts) throw TemporaryError(gap.what() + std::string("; try a larger --buffer-mb"));
    }
  }
}

void announce_backup(FeedClient& source, const Backup& backup) try {
  source.call("SUBSCRIBE", 0, {std::string(kLastBackupNote), "NOTE", std::to_string(backup.manifest.finished_ms)});
} catch (const std::runtime_error& error) {
  tools::print_warning("the source has not recorded the time of backup " + backup.id + ": " + error.what());
}

}  // namespace capstan::backup
