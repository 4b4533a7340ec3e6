#include "server/shard/eviction/active_expiry.h"

#include <algorithm>

#include "base/wall_clock_control.h"
#include "formats/rdb/postponed_ttl.h"
#include "server/shard/replica/replica_view.h"

namespace capstan {

bool ActiveExpiry::turn(int64_t now_ms, bool needs_room) {
  // Weak writes must not depend on a majority, so writes wait only while slices are being proposed.
  constexpr int64_t kMaxHoldMs = 500;
  const int64_t time_ms = shard_.clock.time(now_ms);
  searched_ms_ = std::min(searched_ms_, time_ms);  // the system's clock may have been set back
  forget_finished_slices();
  if (needs_room || shard_.lacks_space()) renewals_.give_up();
  const bool has_backlog = ReplicaView(shard_).leads_with_backlog() || renewals_.lags();
  if (has_spared_ && !(renewals_.is_active() && leads())) {
    has_spared_ = false;
    shard_.keyspace->expiry().set_floor(INT64_MIN);
    shard_.keyspace->expiry().rewind();
  }
  if (backlog_retry_ms_ && (!has_backlog || (!behind_ && time_ms >= *backlog_retry_ms_))) {
    backlog_retry_ms_.reset();
    shard_.keyspace->expiry().set_floor(INT64_MIN);
    shard_.keyspace->expiry().rewind();
  }
  const uint64_t new_ttls =
      shard_.keyspace->expiry().ttl_writes() - std::exchange(ttl_writes_, shard_.keyspace->expiry().ttl_writes());
  const bool active =
      (enabled_ || needs_room) && !paused() && leads() && records_.has_room() && !wall_clock_is_unchecked;
  behind_ &= active;
  debt_ = behind_ ? debt_ + new_ttls : 0;
  caught_up_ = false;
  if (active && may_propose() && (behind_ || needs_room || time_ms - searched_ms_ >= kIntervalMs))
    remove_slice(now_ms, needs_room);
  holds_writes_ = behind_ && !has_backlog && debt_ > 2 * kMaxSliceKeys && time_ms - searched_ms_ < kMaxHoldMs;
  return behind_ && may_propose();
}

// Every search steps over the keys in flight, so there are few slices.
bool ActiveExpiry::may_propose() const {
  constexpr size_t kMaxSlicesInFlight = 4;
  return in_flight_.size() < kMaxSlicesInFlight && !shard_.keyspace->expiry().is_fetching();
}

void ActiveExpiry::forget_finished_slices() {
  if (led_ && !leads()) shard_.keyspace->expiry().rewind();  // proposals may be dropped
  led_ = leads();
  while (!in_flight_.empty() && (!led_ || shard_.keyspace->meta().applied().covers(in_flight_.front().dot))) {
    catalog_.expiring_bytes() -= in_flight_.front().bytes;
    in_flight_.pop_front();
  }
}

uint64_t ActiveExpiry::max_slice_keys() const {
  // Every replica may have to read each key from disk, and the later entries wait for that.
  constexpr uint64_t kMaxColdKeys = 256;
  return shard_.keyspace->rows().reads_at_once() ? kMaxSliceKeys : kMaxColdKeys;
}

size_t ActiveExpiry::slice_keys() const {
  constexpr uint64_t kMaxRoundTripFactor = 8;
  const auto round_trip_ms =
      static_cast<uint64_t>(shard_.member ? shard_.member->group().round_trip() / consensus::kMillisecond : 0);
  const uint64_t keys = kSliceKeys * std::min(1 + round_trip_ms, kMaxRoundTripFactor) + 2 * debt_;
  return std::min(keys, max_slice_keys());
}

// A pending record or a transaction may remove the key already, or give it a new TTL. Expired fields are removed in
// spite of pending records, because a hash that is written all the time would otherwise keep them.
bool ActiveExpiry::is_busy(Database database, std::string_view name) {
  if (database != kSessionDatabase && !shard_.may_change(name)) return true;
  if (records_.guard().is_in_transaction(KeyRef(database, name))) return skipped_locked_key_ = true;
  if (renewals_.is_active() && renewals_.spares(KeyRef(database, name), cutoff_ms_)) return has_spared_ = true;
  if (ReplicaView(shard_).is_in_backlog(hash64(name)) || renewals_.awaits_backlog(KeyRef(database, name), cutoff_ms_)) {
    constexpr int64_t kRetryAfterMs = 5000;
    if (!backlog_retry_ms_) backlog_retry_ms_ = searched_ms_ + kRetryAfterMs;
    return true;
  }
  const PendingKey* const pending = ReplicaView(shard_).pending_key(database, name);
  if (pending == nullptr) return false;
  ChangedCollection* const hash = pending->collection();
  return hash == nullptr || hash->form().deadlines.count == 0 || hash->elements().count_expired(cutoff_ms_) == 0;
}

void ActiveExpiry::remove_slice(int64_t now_ms, bool needs_room) {
  constexpr int64_t kMaxDelayMs = 5000;
  searched_ms_ = shard_.clock.time(now_ms);
  cutoff_ms_ = needs_room ? searched_ms_ : std::clamp(spared_since_ms_, searched_ms_ - kMaxDelayMs, searched_ms_);
  const size_t count = slice_keys();
  std::vector<std::pair<Database, std::string>> keys;
  behind_ = shard_.keyspace->expiry().expired_keys(
      cutoff_ms_, count, keys, [this](Database database, std::string_view name) { return is_busy(database, name); });
  debt_ -= std::min<uint64_t>(debt_, keys.empty() ? count : keys.size());
  if (keys.empty() || propose(keys, now_ms, std::nullopt)) {
    caught_up_ = !behind_;
  } else {
    behind_ = false;  // without room they expire later; readers do not see them
    shard_.keyspace->expiry().rewind();
  }
  // Later searches need not step over the spared keys. The margin is for writes that are on their way.
  if ((has_spared_ || backlog_retry_ms_) && caught_up_ && !skipped_locked_key_)
    shard_.keyspace->expiry().set_floor(cutoff_ms_ - 5 * kIntervalMs);
  if (!behind_ && std::exchange(skipped_locked_key_, false)) shard_.keyspace->expiry().rewind();
  if (!behind_ && !needs_room) remove_postponed(now_ms);
}

// Removes the keys and fields whose TTL an import has postponed and never restored, once their extra week is over.
void ActiveExpiry::remove_postponed(int64_t now_ms) try {
  constexpr int64_t kIdleIntervalMs = 1000;
  if (std::abs(searched_ms_ - postponed_search_ms_) < kIdleIntervalMs) return;
  lmdb_store::ExpiryIndex& index = shard_.keyspace->expiry();
  const bool has_any = index.any_between(rdb::held_range_start_ms(0), rdb::held_range_start_ms(rdb::kHeldRanges));
  for (int64_t range = 0; has_any && range < rdb::kHeldRanges; ++range) {
    const int64_t start_ms = rdb::held_range_start_ms(range);
    const int64_t due_ms = start_ms + std::min(searched_ms_ - rdb::kPostponementMs, rdb::kPostponedEndMs);
    std::vector<std::pair<Database, std::string>> keys;
    index.visit_between(start_ms + rdb::kFirstHeldMs, due_ms, [&](Database database, std::string_view name) {
      if (!is_busy(database, name)) keys.emplace_back(database, name);
      return keys.size() < max_slice_keys();
    });
    if (!keys.empty() && propose(keys, now_ms, due_ms)) return;
  }
  postponed_search_ms_ = searched_ms_;
} catch (const lmdb_store::DamagedData&) {
  postponed_search_ms_ = searched_ms_;  // the rest expires after the salvage
}

// False: the index has listed the key for the deadline of a field.
bool ActiveExpiry::expires_whole(const KeyRef& key, int64_t due_ms) try {
  if (ReplicaView(shard_).has_pending_write(key.database, key.name)) return false;
  const lmdb_store::TableRow* const row = shard_.keyspace->rows().find(key.database, key.name, key.hash, true).row;
  if (row == nullptr) return false;
  const lmdb_store::KeyInfo info = shard_.keyspace->reader().info(*row, due_ms);
  return info.expired && !info.fields_expired;
} catch (const lmdb_store::DamagedData&) {
  return false;
}

// Fields wait for a bulk write, and for a long read, which would otherwise have to start again.
uint64_t ActiveExpiry::remove_fields(const KeyRef& key, uint64_t limit, std::optional<int64_t> due_ms) try {
  Evaluation& evaluation = records_.evaluation();
  if (evaluation.locks().delays_write(key) || evaluation.locks().excludes(key, true)) {
    skipped_locked_key_ = true;
    return 0;
  }
  const uint64_t removed = evaluation.collections().remove_expired_fields(key, limit, due_ms);
  behind_ |= removed >= limit || evaluation.effects().kept_bytes() >= CollectionOperations::kMaxExpiredNameBytes;
  return removed;
} catch (const lmdb_store::DamagedData&) {
  records_.evaluation().view().invalidate();
  return 0;
}

bool ActiveExpiry::propose(const std::vector<std::pair<Database, std::string>>& keys, int64_t now_ms,
                           std::optional<int64_t> due_ms) {
  constexpr uint64_t kFieldsPerKey = 4;  // a field is cheaper to remove than a key
  const uint64_t max_fields = std::min(kFieldsPerKey * slice_keys(), max_slice_keys());
  OpenRecord record = records_.begin(Level::kStrong, now_ms, true);
  record.only_expires = true;
  Evaluation& evaluation = records_.evaluation();
  // is_busy() has left out the keys of a backlog.
  if (!evaluation.dependencies().has_backlog()) evaluation.dependencies().add_all_keys();
  evaluation.lookups().without_use();
  Slice slice{evaluation.effects().record().dot};
  uint64_t removed_fields = 0;
  for (const auto& [database, name] : keys) {
    const KeyRef key(database, evaluation.keep(name));
    const auto is_whole = [&] { return expires_whole(key, due_ms.value_or(searched_ms_)); };
    if (!evaluation.keys().with_borrowed_row(key, is_whole)) {
      // Every hash loses a field at least, because the index lists a key again only after a change.
      removed_fields += remove_fields(key, max_fields - std::min(removed_fields, max_fields - 1), due_ms);
      continue;
    }
    evaluation.effects().remove(database, key.name);
    evaluation.notifier().notify(EventClass::kExpired, "expired", key);
    if (shard_.member) slice.bytes += catalog_.bytes_of(key);
    if (database != kSessionDatabase) ++evaluation.expired().keys;
  }
  evaluation.lookups().take();
  if (!records_.commit_in_background(record)) return false;
  debt_ -= std::min(debt_, removed_fields);
  if (shard_.member) {
    in_flight_.push_back(slice);
    catalog_.expiring_bytes() += slice.bytes;
  }
  return true;
}

}  // namespace capstan
