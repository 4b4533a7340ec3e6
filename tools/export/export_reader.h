// Reads the snapshot and the feeds of all shards into batches, and advances an ExportPosition to match.
#pragma once

#include "tools/backup/feed_client.h"
#include "tools/export/key_copier.h"

namespace capstan::tools {

inline constexpr int64_t kExportLeaseMs = 86'400'000;

// Subscribes, and returns the position at which a new export starts.
ExportPosition subscribe_export(backup::FeedClient& source, const std::string& target_address,
                                const backup::ReadOptions& options);
// Passes the source's present functions, DatabaseMap and keys to `visit`, in that order, until it returns false. This
// needs no subscription, and gives no consistent state.
void scan_source(backup::FeedClient& source, const backup::ReadOptions& options,
                 const std::function<bool(const ChangeBatch&, const ExportPosition&)>& visit);

class ExportReader {
 public:
  // `changed` is as for KeyCopier.
  ExportReader(backup::FeedClient& source, const backup::ReadOptions& options, ExportPosition& position,
               ChangedKeys* changed);

  // Reads up to one frame of each shard. Throws NeedsNewCopy after a gap.
  void read(ChangeBatch& batch);
  // Whether the batch may be written with the position.
  bool can_commit(const ChangeBatch& batch) const;
  // Whether the source is known to have more for the next read().
  bool has_more() const { return has_more_; }
  // Whether the batches so far have everything that the leaders had when the last read() began.
  bool is_caught_up() const { return is_caught_up_; }

  // When a change last arrived that cannot be an expiry or eviction, on the monotonic clock.
  int64_t last_write_ms() const { return last_write_ms_; }
  uint64_t copied_keys() const { return copied_keys_; }
  double copy_fraction() const { return copier_.fraction_of_database(); }

 private:
  bool is_copying() const { return position_.phase == ExportPosition::Phase::kCopying; }
  void enter(ExportPosition::Phase phase);
  std::optional<ShardId> shard_to_copy();
  std::optional<backup::Frame> read_frames();
  void take_prefixes(ChangeBatch& batch);
  void add_changes(std::string_view changes, ShardId shard, ChangeBatch& batch);

  backup::FeedClient& source_;
  const backup::ReadOptions options_;
  ExportPosition& position_;
  KeyCopier copier_;
  std::optional<backup::FeedCut> cut_;
  std::map<ShardId, int64_t> caught_up_ms_;  // when a shard's last frame was read, if it was caught up
  size_t next_shard_ = 0;
  bool table_is_current_ = false;
  bool has_more_ = true;
  bool is_caught_up_ = false;
  int64_t last_write_ms_ = 0;
  uint64_t copied_keys_ = 0;
};

}  // namespace capstan::tools
