// Keeps a shard within the part of maxmemory that MemoryBudget leaves it, by deleting keys with STRONG records. In a
// cluster only the leader does so, and the replicas tell each other which keys they have read:
//
//   reads 1 <shard> <sort keys, 8 bytes each>
//
// A follower's node may hold other shards than the leader's. While it is over its limit, it sends the leader a single
// entry with the database 255 and that limit in the other 56 bits.
//
// Belongs to the shard's worker.
#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "server/shard/commands/record_committer.h"
#include "server/shard/eviction/key_catalog.h"
#include "server/shard/eviction/memory_budget.h"

namespace capstan {

inline constexpr std::string_view kReadsMessage = "reads";

class Evictor {
 public:
  using ToNode = std::function<resp::OutputBuffer*(std::string_view node)>;

  // The references outlive the object. Without a budget, the shard has maxmemory to itself.
  Evictor(ShardState& shard, RecordCommitter& records, KeyCatalog& catalog, const ToNode& to_node,
          std::shared_ptr<MemoryBudget> budget);

  // Once per loop iteration. Returns true if there is more to do at once.
  bool turn(int64_t monotonic_ms, int64_t now_ms);
  // The last word of a `reads` message.
  void receive(std::string_view entries);
  // Sends KeyCatalog::unshared_reads(). Without a policy that ranks by use, only the leader needs them.
  void share_reads();
  // The node is over its limit, so expired keys should go at once.
  bool needs_room() const { return (node_is_full_ || catalog_.excess_bytes() > 0) && !slice_in_flight(); }
  // The shard is over its limit, and this replica may write the next record.
  bool due() const;
  // Precondition: due(). Returns true if it wrote a record.
  bool evict_slice(int64_t now_ms);
  // Writes have outrun eviction and must wait.
  bool holds_writes() const { return lags() && !catalog_.out_of_memory() && records_.has_room(); }
  // As of the last turn(). Its limit then depends on the other shards' sizes.
  bool is_enabled() const { return was_enabled_; }

 private:
  bool leads() const { return !shard_.clustered || (shard_.member && shard_.member->serves()); }
  // From the handover of slots until the next scan has ended, another shard may count the same keys. This shard then
  // neither counts nor evicts, because too large a figure would evict keys that fit.
  bool indexes_moved_keys() const { return shard_.active_slots.size() < indexed_slots_; }
  bool exceeds_slack(uint64_t bytes) const;
  bool lags() const;
  void watch_progress();
  bool slice_in_flight() const;
  void publish_usage();
  void refresh_next_expiry(int64_t time_ms);
  void update_limit(int64_t time_ms);
  void check_expiry_elsewhere(int64_t next_expiry_ms, int64_t time_ms);
  uint64_t replicas_limit();
  void report_limit(uint64_t bytes);
  bool awaits_confirmation();
  bool reads_are_due() const;
  void send(std::string_view node, std::string_view entries);

  ShardState& shard_;
  RecordCommitter& records_;
  KeyCatalog& catalog_;
  const ToNode& to_node_;
  const std::shared_ptr<MemoryBudget> budget_;
  Dot last_slice_;
  size_t indexed_slots_ = 0;  // the index may have keys in so many slots
  bool was_enabled_ = false;
  bool node_is_full_ = false;
  int64_t next_expiry_ms_ = 0;
  uint64_t ttl_writes_ = 0;  // of the keyspace, when next_expiry_ms_ was read
  // The lowest limit that followers have reported since the last turn, and the one in force.
  uint64_t received_limit_ = UINT64_MAX;
  uint64_t replica_limit_ = UINT64_MAX;
  int64_t replica_limit_ms_ = 0;
  // Eviction waits for other shards to remove the keys that had expired at this time of the shard's clock.
  std::optional<int64_t> awaited_expiry_ms_;
  bool awaits_expiry_ = false;
  // Times of the monotonic clock.
  int64_t monotonic_ms_ = 0;
  int64_t full_ms_ = INT32_MIN;  // when the node was last full of live keys
  int64_t reported_ms_ = 0;
  int64_t kept_up_ms_ = 0;
  int64_t proposed_ms_ = 0;         // of last_slice_
  int64_t overdue_ms_ = INT32_MIN;  // when a slice had last waited too long for its commit
  int64_t shared_ms_ = 0;
};

}  // namespace capstan
