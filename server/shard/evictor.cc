#include "server/shard/evictor.h"

#include <algorithm>

#include "base/identity_tag.h"
#include "server/process/log.h"
#include "server/replication/words.h"

namespace capstan {

bool Evictor::turn(int64_t monotonic_ms) {
  // After this long, a follower assumes that the leader is unreachable or has a higher limit.
  constexpr int64_t kFollowerPatienceMs = 5000;
  const bool wanted = catalog_.options().evicts() || catalog_.options().policy.order == EvictionPolicy::Order::kLfu;
  const bool enabled = !awaits_confirmation() && wanted && !runner_.feed().read_only() &&
                       !shard_.keyspace->rebuilding() && (!shard_.clustered || shard_.member);
  const bool more = catalog_.turn(monotonic_ms, enabled);
  if (!lags() || leads()) kept_up_ms_ = monotonic_ms;
  catalog_.set_stalled(monotonic_ms - kept_up_ms_ > kFollowerPatienceMs);
  if (!catalog_.unshared_reads().empty()) share_reads(monotonic_ms);
  shard_.stats.maxmemory_used = catalog_.bytes();
  return more;
}

bool Evictor::awaits_confirmation() {
  const auto is_old = [](const Dot& dot) { return dot.log.agreed() && !has_identity_tag(dot.log.value); };
  const Clock& applied = shard_.keyspace->applied();
  const bool awaits = catalog_.options().evicts() && !catalog_.options().evicts_old_data &&
                      std::any_of(applied.begin(), applied.end(), is_old);
  if (awaits && shard_.stats.eviction_unconfirmed == 0) {
    log_warning("shard " + std::to_string(shard_.id) +
                " was created by a release that ignored maxmemory, so none of its keys are evicted. To let "
                "maxmemory-policy delete them, set maxmemory-evict-old-data yes");
  }
  shard_.stats.eviction_unconfirmed = awaits;
  return awaits;
}

bool Evictor::lags() const {
  constexpr uint64_t kMinSlackBytes = 256 << 10;
  return catalog_.backlog_bytes() > std::max(catalog_.options().max_bytes / 8, kMinSlackBytes) &&
         (leads() || catalog_.complete());
}

bool Evictor::due() const {
  if (catalog_.excess_bytes() == 0 || !leads() || !runner_.room()) return false;
  // The last slice still counts as excess until it is applied.
  return !shard_.member || shard_.member->pending().empty() || shard_.keyspace->applied().covers(last_slice_);
}

bool Evictor::evict_slice(int64_t now_ms) {
  Evaluation& evaluation = runner_.evaluation();
  const auto is_applied = [&](const KeyRef& key) { return !runner_.pending(key.database, key.name); };
  std::vector<KeyCatalog::Victim> victims =
      catalog_.choose_victims([&](const KeyRef& key) { return is_applied(key) && !evaluation.waits_for_reader(&key); });
  // A bulk write that waits for eviction would never unlock its sources. It notices that one is gone, as after expiry.
  if (victims.empty() && holds_writes()) victims = catalog_.choose_victims(is_applied);
  if (victims.empty()) return false;
  runner_.begin(Level::kStrong, now_ms, true);
  evaluation.see_unsettled();
  for (const auto& [database, name] : victims) {
    evaluation.effects().remove(database, evaluation.keep(name));
    evaluation.notify(EventClass::kEvicted, "evicted", KeyRef(database, name));
  }
  if (!runner_.propose()) {
    evaluation.events().clear();
    return false;
  }
  runner_.finish();  // the notifications wait for the commit
  last_slice_ = evaluation.effects().record().dot;
  shard_.stats.evicted_keys += victims.size();
  shard_.stats.maxmemory_used = catalog_.bytes();
  return true;
}

void Evictor::share_reads(int64_t monotonic_ms) {
  constexpr int64_t kIntervalMs = 20;
  constexpr size_t kMessageBytes = 32 << 10;
  if (monotonic_ms - shared_ms_ < kIntervalMs && catalog_.unshared_reads().size() < kMessageBytes) return;
  shared_ms_ = monotonic_ms;
  const std::string reads = std::exchange(catalog_.unshared_reads(), {});
  if (!shard_.member || shard_.member->protocol_version() < kQuorumProtocol) return;
  for (const consensus::Member& replica : shard_.member->group().configuration().members()) {
    resp::OutputBuffer* const out = to_node_(replica.node);
    if (out == nullptr) continue;
    MessageWriter message(*out);
    message.word(kReadsMessage);
    message.word("1");
    message.number(shard_.id);
    message.word(reads);
  }
}

}  // namespace capstan
