#include "server/node/worker/shard_lifecycle.h"

#include <utility>

#include "base/clock.h"
#include "server/client/tracking/client_tracking.h"
#include "server/execution/executor.h"
#include "server/feed/transfer_state.h"
#include "server/node/worker/shard_options.h"
#include "server/process/log.h"
#include "server/shard/eviction/memory_budget.h"
#include "server/shard/quorums/shard_quorums.h"
#include "server/shard/shard_figures.h"
#include "server/shard/store_maintenance.h"
#include "server/shard/transactions/participant.h"

namespace capstan {
namespace {

// Returns the shard itself if it has no keys, or one in its own slots.
ShardId owner_by_keys(Shard& shard, const SlotTable& table) {
  ShardId owner = shard.id();
  for (const MerkleLeaf& leaf : shard.keyspace().slots().merkle_leaves()) {
    if (bucket_database(leaf.bucket) >= kUserDatabases) break;
    owner = table.shard_of(bucket_slot(leaf.bucket));
    if (owner == shard.id()) break;
  }
  return owner;
}

// Returns the shard itself unless the file's part in its last split or merge was that of another shard.
ShardId owner_by_transfer(Shard& shard, const cluster::ShardLayout& layout) try {
  using Stage = backup::TransferState::Stage;
  const backup::TransferState state = backup::applied_transfer_state(shard.keyspace());
  if (state.id == 0) return shard.id();
  if (state.stage >= Stage::kReceiving || state.acquired == state.id) return state.target;
  const bool may_be_cancelled_target =
      state.stage == Stage::kEnded && shard.id() == state.target && layout.shards.at(shard.id()).acquired != state.id;
  return may_be_cancelled_target ? state.target : state.source;
} catch (const lmdb_store::DamagedData&) {
  return shard.id();
}

// A data file that was copied to the wrong shard would make all its keys seem absent. After a split or merge the keys
// prove nothing, because all of them may be hidden ones.
Result<> check_owner(Shard& shard, const cluster::ShardLayout& layout, const SlotTable& table,
                     const std::string& directory) {
  const ShardId owner = layout.is_initial() ? owner_by_keys(shard, table) : owner_by_transfer(shard, layout);
  if (owner == shard.id()) return {};
  return Error{ErrorCode::kCorrupt, "the data directory is inconsistent: " + directory +
                                        "/data.mdb holds the keys of shard " + std::to_string(owner) +
                                        ". Put each file back in its place"};
}

// Erased keys leave free pages, and the first flush of a new shard fills its pages only half.
bool is_worth_compacting(const cluster::SlotTransfer& ended, ShardId shard) {
  if (ended.phase == cluster::TransferPhase::kCancelling) return shard == ended.target;
  return ended.phase == cluster::TransferPhase::kErasing &&
         (shard == ended.source || (shard == ended.target && !ended.merges));
}

}  // namespace

// ---- opening

Result<> ShardLifecycle::open(ShardId id) {
  Result<std::unique_ptr<Shard>> shard = open_store(id);
  if (!shard) return shard.error();
  resources_.memory->add(id);
  if (journal_ == nullptr) {
    host_.executor().add_shard(std::move(*shard));
    return {};
  }
  Result<> added = add_running(std::move(*shard));
  if (!added) remove(id);
  return added;
}

Shard::Options ShardLifecycle::options_of(ShardId id) const {
  Shard::Options options = shard_options(host_.settings(), host_.slot_table(), id);
  options.memory = resources_.memory;
  resources_.environment.tune(options);
  return options;
}

Result<std::unique_ptr<Shard>> ShardLifecycle::open_store(ShardId id) {
  Executor& executor = host_.executor();
  Shard::Services services{resources_.read_pool, resources_.flush_thread, completions_,
                           [this, id](const consensus::Message& message) { send_raft_(id, message); },
                           [&executor](std::string_view node) { return executor.shards().to_node(node); }};
  services.to_node_urgently = [&executor](std::string_view node) { return executor.shards().to_node_urgently(node); };
  services.to_node_sharing = [&executor](std::string_view node) -> cluster::OutgoingBytes& {
    return executor.shards().to_node_sharing(node);
  };
  const std::string directory = host_.settings().directory + "/shards/" + std::to_string(id);
  Result<std::unique_ptr<Shard>> opened = Shard::open(id, directory, std::move(services), options_of(id));
  if (!opened) return opened;
  Shard& shard = **opened;
  if (Result<> own = check_owner(shard, executor.gate().layout(), host_.slot_table(), directory); !own)
    return own.error();
  if (Result<> current = resources_.directory.check_flushed(id, shard.flushed_position()); !current)
    return current.error();
  shard.configure_eviction(host_.settings().eviction);
  shard.configure_min_replicas(host_.settings().min_replicas);
  shard.set_active_protocol(host_.turn().active_protocol());
  resources_.environment.shard_opened(shard);
  return opened;
}

// The shard is new, so the journal has nothing to replay.
Result<> ShardLifecycle::add_running(std::unique_ptr<Shard> shard) {
  if (shard->founded_as()) return Error{ErrorCode::kInvalid, "it has a replica, which only a restart can recover"};
  if (Result<> started = shard->start(*journal_, false); !started) return started;
  Shard& added = *shard;
  host_.executor().add_shard(std::move(shard));
  if (Result<> placed = host_.executor().shards().place_added(added); !placed) return placed;
  added.pause_expiry((host_.flags() & (kPausedWrites | kPausedAll)) != 0);
  host_.tracking().relay().shard_opened(added);
  resources_.directory.add_shard(added.id());
  return {};
}

Result<> ShardLifecycle::start(lmdb_store::Journal& journal, bool tail_cut) {
  journal_ = &journal;
  for (const auto& shard : host_.executor().shards()) {
    if (Result<> started = shard->start(journal, tail_cut); !started) return started;
  }
  const cluster::ShardLayout& layout = host_.executor().gate().layout();
  for (ShardId id = 0; id < layout.next_id; ++id) {
    if (layout.was_deleted(id) && host_.owner(id) == host_.index()) journal.release(id, UINT64_MAX);
  }
  return {};
}

// ---- following the layout

void ShardLifecycle::adopt_layout(const cluster::LayoutSnapshot& layout) {
  const std::optional<cluster::SlotTransfer> before = host_.executor().gate().layout().transfer;
  host_.adopt_layout(layout);
  if (journal_ == nullptr) return;
  for (const auto& shard : host_.executor().shards()) {
    if (!layout->shards.contains(shard->id())) {
      closing_.insert(shard->id());
      host_.executor().shards().stop_accepting(shard->id());
    } else if (before && !layout->transfer && is_worth_compacting(*before, shard->id())) {
      shard->maintenance().compact_in_turn();
    }
  }
  adopt_settings();
  retry_at_ms_ = 0;
  follow_layout();
}

void ShardLifecycle::follow_layout() {
  if (host_.turn().monotonic_now_ms() < retry_at_ms_ || (host_.flags() & kShuttingDown) != 0) return;
  has_work_ = false;
  for (auto next = closing_.begin(); next != closing_.end();) {
    Shard& shard = host_.executor().shards()[*next++];
    if (is_ready_to_close(shard)) delete_shard(shard);
  }
  for (const ShardId id : host_.slot_table().open_ids()) {
    if (host_.owner(id) != host_.index() || host_.executor().shard(id) != nullptr) continue;
    if (const Result<> opened = open(id); !opened) retry_later(id, "open", opened.error());
  }
  has_work_ |= !closing_.empty();
}

void ShardLifecycle::retry_later(ShardId id, std::string_view action, const Error& error) {
  constexpr int64_t kRetryMs = 1000;
  log_warning("shard " + std::to_string(id) + " cannot " + std::string(action) + " yet: " + error.message);
  retry_at_ms_ = host_.turn().monotonic_now_ms() + kRetryMs;
  has_work_ = true;
}

// ---- closing

// Jobs of the read pool and the flush thread use the store, and they are counted only per worker.
bool ShardLifecycle::is_ready_to_close(Shard& shard) {
  return host_.executor().drain(shard.id()) && completions_.outstanding() == 0;
}

// Other shards have its keys, so nothing is flushed.
void ShardLifecycle::delete_shard(Shard& shard) {
  const ShardId id = shard.id();
  const Figures figures = shard_figures(shard);
  if (const Result<> closed = shard.close(false); !closed) return retry_later(id, "close", closed.error());
  host_.figures().add_counters(figures);  // so that the totals of the node never fall
  Shard::destroy(remove(id), [this, id] { resources_.directory.delete_shard(id); });
  journal_->release(id, UINT64_MAX);
  log_info("shard " + std::to_string(id) + " is deleted");
}

Result<> ShardLifecycle::close(Shard& shard, bool flush, int64_t deadline_ms) {
  Result<> closed = shard.close(flush, deadline_ms);
  resources_.directory.record_flushed(shard.id(), shard.flushed_position());
  return closed;
}

std::unique_ptr<Shard> ShardLifecycle::remove(ShardId id) {
  resources_.memory->remove(id);
  closing_.erase(id);
  return host_.executor().shard(id) != nullptr ? host_.executor().remove_shard(id) : nullptr;
}

void ShardLifecycle::close_all(bool flush) {
  constexpr int64_t kLastFlushesMs = 30'000;
  const int64_t deadline_ms = monotonic_ms() + kLastFlushesMs;
  for (const auto& shard : host_.executor().shards()) {
    const Result<> closed = close(*shard, flush, deadline_ms);
    if (!closed) log_warning("a shard could not be flushed, the journal has its data: " + closed.error().message);
  }
}

// ---- settings

void ShardLifecycle::adopt_settings() {
  for (const auto& shard : host_.executor().shards()) {
    const Shard::Options options = options_of(shard->id());
    shard->set_tail_may_be_lost(options.tail_may_be_lost);
    if (options.group) shard->set_group_limits(*options.group);
    shard->configure_eviction(host_.settings().eviction);
    shard->configure_min_replicas(host_.settings().min_replicas);
    shard->keyspace().memory().set_limits(options.keyspace.cache_bytes, options.keyspace.dirty_bytes);
  }
}

}  // namespace capstan
