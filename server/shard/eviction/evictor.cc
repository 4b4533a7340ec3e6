#include "server/shard/eviction/evictor.h"

#include <algorithm>
#include <cstdlib>

#include "server/commands/data/dump/import_marks.h"
#include "server/process/log.h"
#include "server/replication/peer_message.h"
#include "server/shard/old_data.h"
#include "server/shard/replica/replica_view.h"

namespace capstan {
namespace {

constexpr uint64_t kLimitTag = uint64_t{0xff} << 56;

}  // namespace

Evictor::Evictor(ShardState& shard, RecordCommitter& records, KeyCatalog& catalog, const ToNode& to_node,
                 std::shared_ptr<MemoryBudget> budget)
    : shard_(shard),
      records_(records),
      catalog_(catalog),
      to_node_(to_node),
      budget_(budget ? std::move(budget) : std::make_shared<MemoryBudget>(shard.id + 1)) {
  catalog_.share(budget_);
}

bool Evictor::turn(int64_t monotonic_ms, int64_t now_ms) {
  const bool wanted = catalog_.options().evicts() || catalog_.options().policy.order == EvictionPolicy::Order::kLfu;
  const bool enabled =
      !awaits_confirmation() && wanted && !shard_.keyspace->meta().rebuilding() && (!shard_.clustered || shard_.member);
  monotonic_ms_ = monotonic_ms;
  if (!records_.guard().active()) catalog_.drop_unused_histories();
  const bool more = catalog_.turn(monotonic_ms, enabled);
  if (reads_are_due()) share_reads();
  if (!std::exchange(was_enabled_, enabled) && !enabled) return false;
  indexed_slots_ = std::max<size_t>(catalog_.complete() ? 0 : indexed_slots_, shard_.slots.size());
  refresh_next_expiry(shard_.clock.time(now_ms));
  publish_usage();
  update_limit(shard_.clock.time(now_ms));
  watch_progress();
  return more;
}

// ---- the limit

void Evictor::publish_usage() {
  shard_.stats.figures["maxmemory_used"] = indexes_moved_keys() ? 0 : catalog_.bytes();
  if (indexes_moved_keys()) return budget_->publish(shard_.id, {});
  budget_->publish(shard_.id, {catalog_.enabled(), catalog_.live_bytes(), catalog_.pinned_bytes(), next_expiry_ms_,
                               catalog_.keys()});
}

// A time in the future stays a lower bound until another TTL is set.
void Evictor::refresh_next_expiry(int64_t time_ms) {
  const bool written = ttl_writes_ != shard_.keyspace->expiry().ttl_writes();
  ttl_writes_ = shard_.keyspace->expiry().ttl_writes();
  if (!catalog_.enabled()) {
    next_expiry_ms_ = 0;
  } else if (written || next_expiry_ms_ < time_ms) {
    next_expiry_ms_ = budget_->shards() == 1 ? INT64_MAX : shard_.keyspace->expiry().next_expiry_ms(time_ms);
  }
}

// An import writes a collection in pieces, and follows changes to keys, so none may go missing before it has ended.
// A standby follows its source's evictions. It measures its keys all the same, because CAPSTAN PROMOTE needs their
// size.
void Evictor::update_limit(int64_t time_ms) {
  if (records_.read_only() || has_import_marks(*shard_.keyspace) || indexes_moved_keys()) {
    node_is_full_ = false;
    return catalog_.set_limits(UINT64_MAX, INT64_MAX);
  }
  const uint64_t max_bytes = catalog_.max_bytes();
  const uint64_t others = budget_->bytes_beside(shard_.id);
  uint64_t limit = max_bytes - std::min(max_bytes, others);
  node_is_full_ = catalog_.enabled() && catalog_.options().evicts() && others + catalog_.live_bytes() > max_bytes;
  if (node_is_full_) {
    const MemoryBudget::Shortage shortage = budget_->shortage(max_bytes, time_ms);
    limit = std::max(limit, shortage.level);
    check_expiry_elsewhere(shortage.next_expiry_ms, time_ms);
  } else {
    awaited_expiry_ms_.reset();
    awaits_expiry_ = false;
  }
  if (!leads() && node_is_full_ && !awaits_expiry_ && catalog_.excess_over(limit) > 0) report_limit(limit);
  catalog_.set_limits(std::min(limit, replicas_limit()),
                      static_cast<int64_t>(max_bytes - budget_->pinned_bytes_beside(shard_.id)));
}

// The expired keys of other shards may make enough room. When the node fills up, eviction waits for all of them. While
// it stays full, it waits only for shards whose expiry lags. It gives up on those that may have no leader.
void Evictor::check_expiry_elsewhere(int64_t next_expiry_ms, int64_t time_ms) {
  constexpr int64_t kStaysFullMs = 1000;
  constexpr int64_t kToleratedLagMs = 500;
  constexpr int64_t kPatienceMs = 2500;
  if (!awaited_expiry_ms_) awaited_expiry_ms_ = time_ms;
  const bool stays_full = monotonic_ms_ - full_ms_ < kStaysFullMs;
  const int64_t awaited_ms = stays_full ? time_ms - kToleratedLagMs : *awaited_expiry_ms_;
  if (next_expiry_ms >= awaited_ms) awaited_expiry_ms_.reset();
  const bool gave_up_before = stays_full && next_expiry_ms < time_ms - kPatienceMs;
  awaits_expiry_ = awaited_expiry_ms_ && std::abs(time_ms - *awaited_expiry_ms_) < kPatienceMs && !gave_up_before;
  if (!awaits_expiry_) full_ms_ = monotonic_ms_;
}

void Evictor::receive(std::string_view entries) {
  const uint64_t first = Decoder(entries).u64();
  if ((first & kLimitTag) != kLimitTag) return catalog_.add_shared_reads(entries);
  received_limit_ = std::min(received_limit_, first & ~kLimitTag);
}

uint64_t Evictor::replicas_limit() {
  constexpr int64_t kValidMs = 50;
  const uint64_t received = std::exchange(received_limit_, UINT64_MAX);
  if (received <= replica_limit_ || monotonic_ms_ - replica_limit_ms_ > kValidMs) {
    replica_limit_ = received;
    replica_limit_ms_ = monotonic_ms_;
  }
  // A node with all shards is at least as full as any other, whose reports may also be out of date.
  return budget_->counted_shards() == budget_->shards() ? UINT64_MAX : replica_limit_;
}

void Evictor::report_limit(uint64_t bytes) {
  constexpr int64_t kIntervalMs = 20;
  if (budget_->shards() == 1 || !shard_.member || monotonic_ms_ - reported_ms_ < kIntervalMs) return;
  reported_ms_ = monotonic_ms_;
  std::string entry;
  Encoder(entry).u64(kLimitTag | bytes);
  send(shard_.member->leader(), entry);
}

// ---- eviction

bool Evictor::awaits_confirmation() {
  const bool awaits = catalog_.options().evicts() && !catalog_.options().evicts_old_data &&
                      data_generation(*shard_.keyspace) < Generation::kEviction;
  if (awaits && shard_.stats.figures["maxmemory_unconfirmed_shards"] == 0) {
    log_warning("shard " + std::to_string(shard_.id) +
                " has data of a release that ignored maxmemory, so none of its keys are evicted. To let "
                "maxmemory-policy delete them, set maxmemory-evict-old-data yes");
  }
  shard_.stats.figures["maxmemory_unconfirmed_shards"] = awaits;
  return awaits;
}

bool Evictor::exceeds_slack(uint64_t bytes) const {
  constexpr uint64_t kMinSlackBytes = 256 << 10;
  return bytes > kMinSlackBytes && bytes > catalog_.max_bytes() / std::max<uint64_t>(budget_->counted_shards(), 1) / 8;
}

bool Evictor::lags() const { return exceeds_slack(catalog_.backlog_bytes()) && (leads() || catalog_.complete()); }

// A follower's writes wait only for a leader that evicts. A stall lasts until the excess is gone, so they do not wait
// while the leader catches up either. A leader's writes do not wait for a majority that is slow.
void Evictor::watch_progress() {
  // After this long, the leader has no majority or a higher limit.
  constexpr int64_t kPatienceMs = 1000;
  if (leads() || !lags()) kept_up_ms_ = monotonic_ms_;
  if (!shard_.member || !exceeds_slack(catalog_.excess_bytes())) return catalog_.set_stalled(false);
  if (leads()) {
    if (slice_in_flight() && monotonic_ms_ - proposed_ms_ > kPatienceMs) overdue_ms_ = monotonic_ms_;
    const bool commits_slowly = monotonic_ms_ - overdue_ms_ < 2 * kPatienceMs;
    return catalog_.set_stalled(commits_slowly || ReplicaView(shard_).leads_with_backlog());
  }
  if (!catalog_.complete() || monotonic_ms_ - kept_up_ms_ > kPatienceMs || to_node_(shard_.member->leader()) == nullptr)
    catalog_.set_stalled(true);
}

bool Evictor::slice_in_flight() const {
  return shard_.member && !shard_.member->pending().empty() && !shard_.keyspace->meta().applied().covers(last_slice_);
}

// The last slice still counts as excess until it is applied.
bool Evictor::due() const {
  return catalog_.excess_bytes() > 0 && !awaits_expiry_ && leads() && records_.has_room() && !slice_in_flight();
}

bool Evictor::evict_slice(int64_t now_ms) {
  Evaluation& evaluation = records_.evaluation();
  const auto is_applied = [&](const KeyRef& key) {
    return shard_.may_change(key.name) && !ReplicaView(shard_).has_pending_write(key.database, key.name) &&
           !records_.guard().is_in_transaction(key) && !ReplicaView(shard_).is_in_backlog(key.hash);
  };
  std::vector<KeyCatalog::Victim> victims = catalog_.choose_victims(
      [&](const KeyRef& key) { return is_applied(key) && !evaluation.locks().delays_write(key); });
  // A bulk write that waits for eviction would never unlock its sources. It notices that one is gone, as after expiry.
  if (victims.empty() && holds_writes()) victims = catalog_.choose_victims(is_applied);
  catalog_.drop_candidates();
  if (victims.empty()) return false;
  const OpenRecord record = records_.begin(Level::kStrong, now_ms, true);
  if (!evaluation.dependencies().has_backlog()) evaluation.dependencies().add_all_keys();  // no victim is in a backlog
  for (const auto& [database, name] : victims) {
    evaluation.effects().remove(database, evaluation.keep(name));
    evaluation.notifier().notify(EventClass::kEvicted, "evicted", KeyRef(database, name));
  }
  if (!records_.commit_in_background(record)) return false;
  last_slice_ = evaluation.effects().record().dot;
  proposed_ms_ = monotonic_ms_;
  shard_.stats.figures["evicted_keys"] += victims.size();
  publish_usage();
  return true;
}

bool Evictor::reads_are_due() const {
  constexpr int64_t kIntervalMs = 20;
  constexpr size_t kMessageBytes = 32 << 10;
  return monotonic_ms_ - shared_ms_ >= kIntervalMs || catalog_.unshared_reads().size() >= kMessageBytes;
}

void Evictor::share_reads() {
  if (catalog_.unshared_reads().empty()) return;
  shared_ms_ = monotonic_ms_;
  const std::string reads = std::exchange(catalog_.unshared_reads(), {});
  if (!shard_.member) return;
  if (!catalog_.counts_reads()) return send(shard_.member->leader(), reads);
  for (const consensus::Member& replica : shard_.member->group().configuration().members()) send(replica.node, reads);
}

void Evictor::send(std::string_view node, std::string_view entries) {
  send_fields(to_node_(node), kReadsMessage, "1", shard_.id, entries);
}

}  // namespace capstan
