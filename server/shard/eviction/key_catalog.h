// Keeps a replica's EvictionIndex in step with its user keys: applied records and reads update it, and a background
// scan adds the keys that were there before. Belongs to the shard's worker. Keys outside maxmemory-patterns
// are left out.
//
// The node's memory bounds its indexes (EvictionOptions::max_keys), but that bound evicts nothing. Further keys count
// towards maxmemory as UnindexedKeys, and later scans bring them into the index as evictions make room.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "server/shard/commands/record_observers.h"
#include "server/shard/eviction/eviction_index.h"
#include "server/shard/eviction/eviction_ranking.h"
#include "server/shard/eviction/memory_budget.h"
#include "server/shard/eviction/unindexed_keys.h"
#include "server/shard/shard_state.h"

namespace capstan {

class KeyCatalog final : public KeyUsage, private RecordObserver {
 public:
  struct Victim {
    Database database;
    std::string name;
  };

  // The references outlive the catalog.
  KeyCatalog(ShardState& shard, RecordObservers& observers) : shard_(shard), observers_(observers) {}

  const EvictionOptions& options() const { return options_; }
  void configure(const EvictionOptions& options);
  // Lets the node's other shards see at once when this one frees memory, and the reverse.
  void share(std::shared_ptr<MemoryBudget> budget) { budget_ = std::move(budget); }
  // Once per loop iteration. The index exists only while it is enabled. Returns true if there is more to do at once.
  bool turn(int64_t monotonic_ms, bool enabled);

  // Looks at all keys again, also after the shard's slots have changed.
  void restart_scan();

  // --- reads
  bool counts_reads() const { return index_ != nullptr && ranking_.counts_uses(); }
  // Precondition: counts_reads().
  void note_read(const KeyRef& key);
  // Queues a follower's STRONG read for the leader, which keeps the idle times. Precondition: !counts_reads().
  void share_read(const KeyRef& key);
  // The record that is being built does not count as a use of the key.
  void keep_history(const KeyRef& key);
  // The reads that the other replicas have not been told of, 8 bytes each.
  std::string& unshared_reads() { return unshared_reads_; }
  void add_shared_reads(std::string_view reads);

  // --- eviction
  bool enabled() const { return index_ != nullptr; }
  uint64_t keys() const { return index_ ? index_->keys() : 0; }
  uint64_t memory_bytes() const { return (index_ ? index_->memory_bytes() : 0) + unshared_reads_.capacity(); }
  uint64_t max_bytes() const { return options_.max_bytes; }
  // A lower bound. Once complete(), it is at most unindexed().uncertain_bytes() too low.
  uint64_t bytes() const { return index_ ? index_->bytes() + unindexed_.bytes() : 0; }
  const UnindexedKeys& unindexed() const { return unindexed_; }
  uint64_t bytes_of(const KeyRef& key) const;
  uint64_t pinned_bytes() const { return index_ ? index_->pinned_bytes() + unindexed_.pinned_bytes() : 0; }
  bool complete() const { return unindexed_.is_measured() && unmeasured_.empty() && !has_skipped_keys_; }
  // The size of the expired keys whose removal is not applied yet. ActiveExpiry maintains it.
  uint64_t& expiring_bytes() { return expiring_bytes_; }
  uint64_t live_bytes() const { return bytes() - std::min(bytes(), expiring_bytes_); }
  // What the other shards leave of maxmemory: for all keys, and for the pinned ones, which may be negative.
  void set_limits(uint64_t bytes, int64_t pinned_bytes);
  uint64_t excess_over(uint64_t limit) const {
    return live_bytes() - std::min(live_bytes(), std::max(limit, pinned_bytes()));
  }
  uint64_t excess_bytes() const { return options_.evicts() ? excess_over(limit_bytes_) : 0; }
  // The part of the excess that comes from writes, not from a lower limit. A follower counts only weak writes.
  uint64_t backlog_bytes() const { return std::min(backlog_bytes_, excess_bytes()); }
  // No leader evicts for this replica. Its excess then stays on disk, is no backlog, and is indexed only up to a bound.
  void set_stalled(bool stalled);
  // The next keys to evict among those that are `available`: enough to remove the excess, or one slice. None while
  // their rows are being fetched.
  std::vector<Victim> choose_victims(absl::FunctionRef<bool(const KeyRef&)> available);
  // The next choice draws a new sample, unless this one could not be used yet.
  void drop_candidates() {
    if (!candidate_fetch_.is_running()) candidates_.clear();
  }

  History history(const KeyRef& key) const override;
  void restore_history(const KeyRef& key, const History& history) override;
  // Forgets the histories of records that were never applied. Precondition: no transaction is under way.
  void drop_unused_histories();

  // The key has changed without a record: its deferred elements are joined.
  void note_resized(const KeyRef& key) { on_applied({.keys = {{.database = key.database, .key = key.name}}}); }

 private:
  struct Restored {
    History history;
    uint64_t until = 0;  // it outlasts the Raft entries before this index, which were pending with it
  };

  enum class Origin : uint8_t { kWrite, kScan };

  bool wants_records() const override { return index_ != nullptr || !restored_.empty(); }
  void on_applied(const Record& record) override;
  void follow_key(const KeyEffect& effect, int64_t age_s);
  void apply_restored(const KeyRef& key, const Dot& record);
  void follow_bulk_write(const KeyEffect& effect);
  bool is_being_trimmed(const KeyRef& key) const;
  void store(const KeyRef& key, uint32_t rank, Origin origin = Origin::kWrite);
  lmdb_store::WantedRows plan_measuring();
  bool measure_slice();
  bool scanned_all() const { return scan_database_ == kUserDatabases; }
  bool is_index_full() const;
  bool scan_slice();
  void begin_scan();
  uint64_t indexed_on_node() const { return keys() + (budget_ ? budget_->keys_beside(shard_.id) : 0); }
  uint64_t min_evictable_keys() const;
  bool admits(uint64_t id, lmdb_store::KeySize size, bool pinned, Origin origin);
  UnindexedKeys::Counts count_unindexed() const;
  bool needs_another_scan() const;
  void sample_candidates();
  std::optional<std::string> evictable_name(uint64_t id);
  bool is_pinned(int64_t expire_at_ms) const { return options_.policy.volatile_only && expire_at_ms == kNeverExpires; }
  void check_memory();
  bool still_out_of_memory() const override;

  ShardState& shard_;
  RecordObservers& observers_;
  std::shared_ptr<MemoryBudget> budget_;  // may be nullptr
  EvictionOptions options_;
  EvictionRanking ranking_{options_};
  std::unique_ptr<EvictionIndex> index_;
  uint64_t replacements_ = 0;  // the keyspace's state transfers and salvages, when the index was created
  UnindexedKeys unindexed_;
  uint64_t changes_since_scan_ = 0;
  // Scans fill the index from this sort key on. The next one goes on where this one has first found no room.
  uint64_t admits_from_ = 0;
  std::optional<uint64_t> first_refused_;
  Database scan_database_ = 0;
  uint64_t scan_position_ = 0;
  std::map<uint64_t, std::string> unmeasured_;  // large collections that are only partly measured
  uint64_t measure_budget_ = 0;                 // bytes; 0 outside measure_slice()
  absl::flat_hash_map<uint64_t, Restored> restored_;
  std::vector<EvictionIndex::Sample> candidates_;  // for the next eviction, the best first
  lmdb_store::PolledFetch scan_fetch_;
  lmdb_store::PolledFetch measure_fetch_;
  lmdb_store::PolledFetch candidate_fetch_;
  std::string unshared_reads_;
  uint64_t limit_bytes_ = UINT64_MAX;
  int64_t pinned_limit_bytes_ = INT64_MAX;
  uint64_t expiring_bytes_ = 0;
  uint64_t backlog_bytes_ = 0;
  bool stalled_ = false;
  bool has_skipped_keys_ = false;  // another scan has to find them
};

}  // namespace capstan
