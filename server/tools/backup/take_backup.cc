#include "server/tools/backup/take_backup.h"

#include <absl/cleanup/cleanup.h>

#include <algorithm>

namespace capstan::backup {
namespace {

class BackupWriter {
 public:
  BackupWriter(FeedClient& source, ObjectStore& store)
      : source_(source),
        store_(store),
        backup_{Backup::new_id(), {source.shards()}},
        file_(store.create(backup_.data().name)),
        cursors_(source.shards(), FeedCursor{{}, SnapshotPosition()}) {}

  bool complete() const {
    return std::none_of(cursors_.begin(), cursors_.end(), [](const auto& each) { return each.snapshot.has_value(); });
  }
  uint64_t keys() const { return backup_.manifest.keys; }

  // Reads one frame of each shard. Finished shards keep following their changes, so that all end at about the same
  // time. Returns the time that all have reached.
  int64_t copy_round(const ReadOptions& options) {
    Manifest& manifest = backup_.manifest;
    int64_t reached_ms = INT64_MAX;
    for (ShardId shard = 0; shard < source_.shards(); ++shard) {
      const Frame frame = source_.read(shard, cursors_[shard]);
      cursors_[shard] = frame.next;
      encoder_.add(frame);
      write_blocks();
      manifest.keys += frame.snapshot_keys;
      manifest.finished_ms = std::max(manifest.finished_ms, frame.time_ms);
      reached_ms = std::min(reached_ms, frame.time_ms);
      options.pause_after(frame);
    }
    if (manifest.started_ms == 0) manifest.started_ms = reached_ms;
    return reached_ms;
  }

  Backup commit() {
    backup_.manifest.data_checksum = encoder_.finish();
    write_blocks();
    file_->commit();
    BlockEncoder manifest;
    manifest.add(backup_.manifest);
    manifest.finish();
    file_ = store_.create(backup_.manifest_name());
    file_->append(manifest.take());
    file_->commit();
    return backup_;
  }

 private:
  void write_blocks() {
    backup_.bytes += encoder_.size();
    file_->append(encoder_.take());
  }

  FeedClient& source_;
  ObjectStore& store_;
  Backup backup_;
  std::unique_ptr<ObjectWriter> file_;
  BlockEncoder encoder_;
  std::vector<FeedCursor> cursors_;
};

}  // namespace

Backup take_backup(FeedClient& source, ObjectStore& store, const ReadOptions& options, const Progress& progress) {
  constexpr int kAttempts = 3;
  constexpr int64_t kLeaseMs = 300'000;
  uint64_t total = 1;
  for (ShardId shard = 0; shard < source.shards(); ++shard) total += source.status(shard).keys;
  Subscription subscription(source, "backup " + Backup::new_id(), kLeaseMs, options);
  const absl::Cleanup unsubscribe = [&] { subscription.try_cancel(); };
  for (int attempt = 1;; ++attempt) {
    try {
      subscription.renew(0);
      BackupWriter writer(source, store);
      while (!writer.complete()) {
        subscription.renew_if_due(writer.copy_round(options));
        const double fraction = static_cast<double>(writer.keys()) / static_cast<double>(total);
        progress(writer.complete() ? 1 : fraction, attempt == 1 ? "copying" : "copying again after a gap");
      }
      return writer.commit();
    } catch (const FeedGap& gap) {
      if (attempt == kAttempts) throw std::runtime_error(gap.what() + std::string("; try a larger --buffer-mb"));
    }
  }
}

}  // namespace capstan::backup
