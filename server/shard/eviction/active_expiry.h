// Removes expired keys and hash fields in the background, a slice at a time, with STRONG records. In a cluster only the
// leader does so. While expired keys are left, each new TTL makes the next slices larger, so they outpace the writes.
// If the largest slices do not suffice, writes wait. Belongs to the shard's worker.
#pragma once

#include <deque>

#include "server/shard/commands/record_committer.h"
#include "server/shard/eviction/key_catalog.h"
#include "server/shard/eviction/renewal_guard.h"

namespace capstan {

class ActiveExpiry {
 public:
  static constexpr int64_t kIntervalMs = 100;
  static constexpr size_t kSliceKeys = 64;  // without writes, in a LAN
  static constexpr size_t kMaxSliceKeys = 4096;

  // The references outlive the object.
  ActiveExpiry(ShardState& shard, RecordCommitter& records, KeyCatalog& catalog)
      : shard_(shard), records_(records), catalog_(catalog) {}

  void set_enabled(bool enabled) { enabled_ = enabled; }
  // Unlike set_enabled(), this also holds when memory is needed.
  void set_paused(bool paused) { paused_ = paused; }
  bool paused() const { return paused_ || records_.read_only(); }

  // Keys that were live at this time stay for now, so that a transaction of that time need not run again.
  void spare_keys_since(int64_t time_ms) { spared_since_ms_ = time_ms; }

  RenewalGuard& renewals() { return renewals_; }

  // Once per loop iteration. With `needs_room` it does not wait for the interval. Returns true if the next slice can
  // follow at once.
  bool turn(int64_t now_ms, bool needs_room = false);
  // The last turn has proposed the removal of all keys that had expired.
  bool caught_up() const { return caught_up_; }
  // Expired keys wait for a site that is away.
  bool awaits_site() const { return has_spared_ && renewals_.awaits_site(); }
  bool holds_writes() const { return holds_writes_; }

 private:
  struct Slice {
    Dot dot;
    uint64_t bytes = 0;  // that its keys count towards maxmemory
  };

  bool leads() const { return !shard_.clustered || (shard_.member && shard_.member->serves()); }
  bool may_propose() const;
  void forget_finished_slices();
  uint64_t max_slice_keys() const;
  size_t slice_keys() const;
  void remove_slice(int64_t now_ms, bool needs_room);
  void remove_postponed(int64_t now_ms);
  // The keys have entries before `due_ms`, which is the present unless their TTLs are postponed.
  bool propose(const std::vector<std::pair<Database, std::string>>& keys, int64_t now_ms,
               std::optional<int64_t> due_ms);
  bool is_busy(Database database, std::string_view name);
  bool expires_whole(const KeyRef& key, int64_t due_ms);
  uint64_t remove_fields(const KeyRef& key, uint64_t limit, std::optional<int64_t> due_ms);

  ShardState& shard_;
  RecordCommitter& records_;
  KeyCatalog& catalog_;
  RenewalGuard renewals_{shard_};
  bool has_spared_ = false;
  std::optional<int64_t> backlog_retry_ms_;  // when to look again at expired keys that wait for a backlog
  bool enabled_ = true;
  bool paused_ = false;
  bool led_ = false;
  bool behind_ = false;  // the last slice has left expired keys
  bool caught_up_ = false;
  bool holds_writes_ = false;
  bool skipped_locked_key_ = false;
  int64_t searched_ms_ = 0;
  int64_t postponed_search_ms_ = 0;  // when a search of the postponed TTLs last found nothing
  int64_t cutoff_ms_ = 0;            // the last search took what had expired by then
  int64_t spared_since_ms_ = INT64_MAX;
  uint64_t ttl_writes_ = 0;  // of the keyspace, at the last turn
  uint64_t debt_ = 0;        // TTLs that were set while behind_, less the slices since
  std::deque<Slice> in_flight_;
};

}  // namespace capstan
