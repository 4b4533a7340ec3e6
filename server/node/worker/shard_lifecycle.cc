#include "server/node/worker/shard_lifecycle.h"

#include <utility>

#include "server/client/tracking/client_tracking.h"
#include "server/node/worker/shard_options.h"
#include "server/process/log.h"
#include "server/shard/eviction/memory_budget.h"
#include "server/shard/quorums/shard_quorums.h"

namespace capstan {
namespace {

// A data file that was copied to the wrong shard would make all its keys seem absent.
Result<> check_slots(Shard& shard, const SlotTable& table, const std::string& directory) {
  std::optional<ShardId> owner;
  for (const MerkleLeaf& leaf : shard.keyspace().slots().merkle_leaves()) {
    if (bucket_database(leaf.bucket) >= kUserDatabases) break;
    owner = table.shard_of(bucket_slot(leaf.bucket));
    if (owner == shard.id()) return {};
  }
  if (!owner) return {};
  return Error{ErrorCode::kCorrupt, "the data directory is inconsistent: " + directory +
                                        "/data.mdb holds the keys of shard " + std::to_string(*owner) +
                                        ". Put each file back in its place"};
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

Result<std::unique_ptr<Shard>> ShardLifecycle::open_store(ShardId id) {
  Executor& executor = host_.executor();
  Shard::Services services{resources_.read_pool, resources_.flush_thread, completions_,
                           [this, id](const consensus::Message& message) { send_raft_(id, message); },
                           [&executor](std::string_view node) { return executor.shards().to_node(node); }};
  Shard::Options options = shard_options(host_.settings(), host_.slot_table().size());
  options.memory = resources_.memory;
  const std::string directory = host_.settings().directory + "/shards/" + std::to_string(id);
  Result<std::unique_ptr<Shard>> opened = Shard::open(id, directory, std::move(services), options);
  if (!opened) return opened;
  Shard& shard = **opened;
  if (Result<> own = check_slots(shard, host_.slot_table(), directory); !own) return own.error();
  if (Result<> current = resources_.directory.check_flushed(id, shard.flushed_position()); !current)
    return current.error();
  shard.configure_eviction(host_.settings().eviction);
  if (protocol_version_) shard.set_protocol_version(*protocol_version_);
  return opened;
}

// The journal has nothing to replay: the shard is new, or it was flushed when it closed.
Result<> ShardLifecycle::add_running(std::unique_ptr<Shard> shard) {
  if (shard->founded_as()) return Error{ErrorCode::kInvalid, "it has a replica, which only a restart can recover"};
  if (Result<> started = shard->start(*journal_, false); !started) return started;
  Shard& added = *shard;
  host_.executor().add_shard(std::move(shard));
  if (Result<> placed = host_.executor().shards().place_added(added); !placed) return placed;
  added.pause_expiry((host_.flags() & (kPausedWrites | kPausedAll)) != 0);
  host_.tracking().relay().shard_opened(added);
  return {};
}

Result<> ShardLifecycle::start(lmdb_store::Journal& journal, bool tail_cut) {
  journal_ = &journal;
  for (const auto& shard : host_.executor().shards()) {
    if (Result<> started = shard->start(journal, tail_cut); !started) return started;
  }
  return {};
}

// ---- following the slot table

void ShardLifecycle::adopt_slot_table(const SlotTable& table) {
  const bool same_shards = table.ids() == host_.slot_table().ids();
  host_.adopt_slot_table(table);
  if (journal_ == nullptr || same_shards) return;
  for (const auto& shard : host_.executor().shards()) {
    if (table.contains(shard->id())) continue;
    closing_.emplace(shard->id(), ClosingStep::kDraining);
    host_.executor().shards().stop_accepting(shard->id());
  }
  adopt_settings();
  retry_at_ms_ = 0;
  follow_slot_table();
}

// A shard that returns to the table while it is closing first closes, and then opens again.
void ShardLifecycle::follow_slot_table() {
  if (host_.turn().monotonic_now_ms() < retry_at_ms_ || (host_.flags() & kShuttingDown) != 0) return;
  has_work_ = false;
  for (auto next = closing_.begin(); next != closing_.end();) {
    const ShardId id = next++->first;
    Shard& shard = host_.executor().shards()[id];
    if (!is_ready_to_close(shard)) continue;
    const Result<> closed = close(shard, true);
    closed ? remove(id) : retry_later(id, "close", closed.error());
  }
  for (const ShardId id : host_.slot_table().ids()) {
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

bool ShardLifecycle::is_ready_to_close(Shard& shard) {
  if (!host_.executor().drain(shard.id()) || shard.founded_as()) return false;
  if (shard.quorums() != nullptr && shard.quorums()->report().hint_bytes > 0) return false;
  ClosingStep& step = closing_.at(shard.id());
  if (step == ClosingStep::kDraining) {
    // close() blocks the loop while it flushes the rest. It also reports a failure.
    step = ClosingStep::kFlushing;
    shard.checkpoint([&step](const Result<>&) { step = ClosingStep::kFlushed; });
  }
  // Jobs of the read pool use the store, and they are counted only per worker.
  return step == ClosingStep::kFlushed && completions_.outstanding() == 0;
}

Result<> ShardLifecycle::close(Shard& shard, bool flush) {
  Result<> closed = shard.close(flush);
  resources_.directory.record_flushed(shard.id(), shard.flushed_position());
  return closed;
}

void ShardLifecycle::remove(ShardId id) {
  if (host_.executor().shard(id) != nullptr) host_.executor().remove_shard(id);
  resources_.memory->remove(id);
  closing_.erase(id);
}

void ShardLifecycle::close_all(bool flush) {
  for (const auto& shard : host_.executor().shards()) {
    const Result<> closed = close(*shard, flush);
    if (!closed) log_warning("a shard could not be flushed, the journal has its data: " + closed.error().message);
  }
}

// ---- settings

void ShardLifecycle::adopt_settings() {
  for (const auto& shard : host_.executor().shards())
    reconfigure_shard(*shard, host_.settings(), host_.slot_table().size());
}

void ShardLifecycle::set_protocol_version(ProtocolVersion version) {
  protocol_version_ = version;
  host_.turn().set_protocol_version(version);
  for (const auto& shard : host_.executor().shards()) shard->set_protocol_version(version);
}

}  // namespace capstan
