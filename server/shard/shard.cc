#include "server/shard/shard.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/clock.h"
#include "base/identity_tag.h"
#include "server/replication/history/log_history.h"
#include "server/replication/raft/vote_file.h"
#include "server/shard/bulk/bulk_applier.h"
#include "server/shard/commands/command_parts.h"
#include "server/shard/commands/shard_transaction.h"
#include "server/shard/eviction/active_expiry.h"
#include "server/shard/eviction/evictor.h"
#include "server/shard/previous_file.h"
#include "server/shard/quorums/shard_quorums.h"
#include "server/shard/resharding/transfer_steps.h"
#include "server/shard/shard_recovery.h"
#include "server/shard/transactions/participant.h"

namespace capstan {

using lmdb_store::AgreedLog;
using lmdb_store::Keyspace;

struct Shard::Impl : ShardState {
  Impl(ShardState state, std::string its_directory, Services its_services, Options its_options)
      : ShardState(std::move(state)),
        directory(std::move(its_directory)),
        services(std::move(its_services)),
        options(std::move(its_options)) {}
  void join_group(RecoveredGroup group);
  bool remove_keys(int64_t now_ms);
  void count_replicas() {
    parts.min_replicas.refresh([this](std::string_view node) {
      return services.to_node(node) != nullptr && !(quorums && quorums->has_failed(node));
    });
  }

  const std::string directory;
  const Services services;
  Options options;
  CommandParts parts{*this, services.platform.files(), directory};
  Participant participant{parts};
  BulkApplier bulk_applier{*this, parts.records, parts.lock_gate};
  ActiveExpiry expiry{*this, parts.records, parts.catalog};
  Evictor evictor{*this, parts.records, parts.catalog, services.to_node, options.memory};
  bool may_evict_first = false;
  int64_t last_turn_ms = INT64_MAX;
  int64_t age_ms = 0;  // for OBJECT IDLETIME; it ignores backward steps of the wall clock
  FlushScheduler flushes{
      *this,
      parts.feed,
      services.platform,
      services.flush_thread,
      services.completions,
      {options.journal_limit, options.flush_job_bytes, options.shards_per_journal, options.shards_on_disk}};
  StoreMaintenance maintenance{*this, flushes, services.platform, services.completions};
  PreviousFile previous_file{*this, directory, services.platform, maintenance, [this](PreviousFile::Removed file) {
                               services.flush_thread.submit([open = std::move(file)]() mutable { open.reset(); },
                                                            services.completions, [] {});
                             }};
  std::unique_ptr<ShardRecovery> recovery =
      std::make_unique<ShardRecovery>(*this, flushes, parts.feed);  // until start()
  std::optional<consensus::PeerId> founded_as;
  bool coordinates = true;
  std::optional<uint64_t> deleted_at_flush;  // the number of flushes when a replica was deleted
  std::unique_ptr<ShardQuorums> quorums;
};

// ---- starting and stopping

Result<std::unique_ptr<Shard>> Shard::open(ShardId id, const std::string& directory, Services services,
                                           const Options& options) {
  ShardState state{id, options.group.has_value()};
  if (Result<> opened = PreviousFile::open(state, directory, services.platform, options.keyspace); !opened)
    return opened.error();
  auto impl = std::make_unique<Impl>(std::move(state), directory, std::move(services), options);
  if (options.boot.empty()) impl->options.boot = impl->services.platform.boot_identity();
  if (Result<> loaded =
          impl->recovery->load(options.recovery_window_bytes, options.group && options.group->adopts_single_node);
      !loaded)
    return loaded.error();
  if (const std::optional<StoredGroup>& stored = impl->recovery->stored_group()) impl->founded_as = stored->self;
  return std::unique_ptr<Shard>(new Shard(std::move(impl)));
}

Shard::Shard(std::unique_ptr<Impl> impl)
    : impl_(std::move(impl)),
      state_(*impl_),
      parts_(impl_->parts),
      records_(parts_.records),
      notices_(parts_.notices),
      clustered_(state_.clustered) {}
Shard::~Shard() = default;

Result<> Shard::replay(uint8_t entry_type, uint64_t position, std::string_view payload) {
  return impl_->recovery->replay(entry_type, position, payload);
}

Result<> Shard::start(lmdb_store::Journal& journal, bool tail_cut) {
  Impl& shard = *impl_;
  if (Result<> applied = shard.recovery->apply_batch(); !applied) return applied;
  shard.journal = &journal;
  const std::unique_ptr<ShardRecovery> recovery = std::move(shard.recovery);
  if (!clustered_) {
    // An old shard without records has nothing else that tells its generation.
    const Generation generation = shard.log == LogId{} ? Generation::kNewest : generation_of(shard.log.value);
    const LogId fresh_log{LogId::kAgreedBit | with_identity_tag(shard.services.platform.random_word(),
                                                                std::max(generation, Generation::kEviction))};
    if (Result<> done = recovery->finish_single_node(tail_cut, shard.options.boot, fresh_log); !done) return done;
    const auto only_log = std::make_shared<SingleNodeLog>(shard.id, shard.log, journal, *shard.keyspace, shard.clock,
                                                          shard.options.boot, shard.options.tail_may_be_lost);
    records_.set_logs(only_log, only_log);
  } else if (recovery->stored_group()) {
    Result<RecoveredGroup> group = recovery->finish_group();
    if (!group) return group.error();
    shard.join_group(std::move(*group));
  } else if (shard.keyspace->meta().has_newer_rows()) {
    shard.keyspace->meta().accept_newer_rows();  // of a single node whose journal lost its tail
  }
  parts_.feed.turn(wall_ms());
  shard.evictor.turn(shard.age_ms, wall_ms());
  shard.count_replicas();
  shard.keyspace->fetcher().attach(shard.services.read_pool, shard.services.completions);
  if (shard.keyspace->flusher().needs_flush()) shard.flush_soon = true;
  shard.release_journal();
  return {};
}

Result<> Shard::close(bool flush, int64_t deadline_ms) {
  Impl& shard = *impl_;
  if (shard.journal) {
    if (Result<lmdb_store::Position> written = shard.journal->write(); !written) return written.error();
    if (Result<> synced = shard.journal->sync(); !synced) return synced;
  }
  if (shard.quorums) shard.quorums->close();
  shard.flushes.end_job();
  shard.maintenance.stop();
  if (!flush || !shard.journal) return {};
  if (shard.member) shard.keyspace->meta().set_group_state(shard.member->stored_state());
  if (!shard.options.group) {
    AgreedLog whole = shard.keyspace->meta().agreed_log();
    whole.tail_may_be_lost = false;  // all of it is synced
    shard.keyspace->meta().set_agreed_log(std::move(whole));
  }
  if (Result<> flushed = shard.flushes.flush_now(shard.flushes.flushable_position(), false, deadline_ms); !flushed)
    return flushed;
  if (shard.member) shard.member->history().close(deadline_ms);
  shard.release_journal();
  return {};
}

void Shard::destroy(std::unique_ptr<Shard> shard, std::function<void()> done) {
  lmdb_store::FlushThread& thread = shard->impl_->services.flush_thread;
  lmdb_store::Completions& completions = shard->impl_->services.completions;
  auto free_data = [keyspace = std::move(shard->state_.keyspace), store = std::move(shard->state_.store)]() mutable {
    keyspace.reset();
    store.reset();
  };
  shard.reset();  // first, because its parts refer to the keyspace
  thread.submit(std::move(free_data), completions, std::move(done));
}

// ---- commands

ShardTransaction Shard::transaction(Level level) { return {parts_, level}; }
KeyDigests& Shard::digests() { return parts_.digests; }
LockGate& Shard::lock_gate() { return parts_.lock_gate; }
Participant& Shard::participant() { return impl_->participant; }
bool Shard::lacks_min_replicas() const { return parts_.min_replicas.refuses_writes(); }
void Shard::add_observer(RecordObserver& observer) { parts_.observers.add(observer); }
void Shard::want_events(uint32_t classes) { records_.evaluation().notifier().set_classes(classes); }

bool Shard::serves(Level level) const {
  if (!clustered_) return true;
  const GroupMember* const member = impl_->member.get();
  return member != nullptr && (level == Level::kStrong ? member->serves_reads()
                                                       : impl_->coordinates && serves_weak_levels(member->recovery()) &&
                                                             member->has_joined());
}

void Shard::set_slots(SlotRange shown, SlotRange active) {
  if (std::exchange(state_.active_slots, active) != active) state_.keyspace->expiry().rewind();
  if (std::exchange(state_.slots, shown) == shown) return;
  records_.evaluation().databases().set_slots(shown.first, shown.end);
  parts_.catalog.restart_scan();
}

CommandResult Shard::transfer_step(std::string_view request, int64_t now_ms, resp::OutputBuffer& out) {
  return run_transfer_step(parts_, impl_->participant.table(), request, now_ms, out);
}

ColdAttempt& Shard::cold_attempt() { return parts_.cold; }

void Shard::fetch(std::function<void()> ready) {
  impl_->keyspace->fetcher().fetch(parts_.missing_rows.take(), std::move(ready));
}

DatabaseMap Shard::database_map(Level level) { return parts_.evaluation.numbers().at(level == Level::kStrong); }

void Shard::prefetch(Call call, Level level) {
  call.translate(database_map(level));
  parts_.missing_rows.clear();
  parts_.missing_rows.add_keys_of(call, level);
  impl_->keyspace->fetcher().prefetch(parts_.missing_rows.take());
}

// ---- background work

// Writes at most one record per loop iteration. Eviction follows a search that has left no expired key behind.
bool Shard::Impl::remove_keys(int64_t now_ms) {
  const auto evict = [&] { return !expiry.paused() && evictor.due() && evictor.evict_slice(now_ms); };
  if (std::exchange(may_evict_first, false) && evict()) return true;
  const uint64_t records = stats.records;
  expiry.spare_keys_since(participant.table().oldest_time_ms());
  if (member && quorums) expiry.renewals().watch(quorums->nodes(), options.group->renewal_timeout_ms, now_ms);
  const bool more = expiry.turn(now_ms, evictor.needs_room());
  if (stats.records == records) return (expiry.caught_up() && evict()) || more;
  may_evict_first = expiry.caught_up() && evictor.due();
  return more || may_evict_first || parts.notices.active();
}

void Shard::configure_eviction(const EvictionOptions& options) {
  parts_.catalog.configure(options);
  if (impl_->journal != nullptr) impl_->evictor.turn(impl_->age_ms, wall_ms());
}

void Shard::configure_min_replicas(const MinReplicasOptions& options) {
  parts_.min_replicas.configure(options);
  if (impl_->journal != nullptr) impl_->count_replicas();
}

void Shard::add_shared_reads(std::string_view reads) { impl_->evictor.receive(reads); }
void Shard::share_reads() { impl_->evictor.share_reads(); }

// Returns true if it has done something. A key counts as just completed until the next call, so that the commands which
// wait for it run before another record can lock it.
static bool join_deferred_elements(CommandParts& parts) {
  lmdb_store::RecordApplier& applier = parts.shard.keyspace->applier();
  for (const auto& [database, key] : applier.take_completed()) {
    parts.catalog.note_resized({database, key});
    parts.lock_gate.note_released();
  }
  if (!applier.has_deferred()) return false;
  applier.advance();
  if (!applier.has_deferred()) parts.lock_gate.note_released();
  return true;
}

bool Shard::turn(int64_t now_ms) {
  Impl& shard = *impl_;
  shard.age_ms += std::max<int64_t>(now_ms - shard.last_turn_ms, 0);
  shard.last_turn_ms = now_ms;
  shard.keyspace->rows().set_clock(static_cast<uint32_t>(shard.age_ms / 1000));
  shard.keyspace->rows().update_read_mode();
  shard.keyspace->fetcher().set_max_bytes(shard.keyspace->memory().current_limit() / 4);
  shard.keyspace->filter_builder().turn();
  parts_.feed.turn(now_ms);
  notices_.clear_caller();
  parts_.evaluation.release_memory();
  parts_.observers.drop_idle();
  shard.count_replicas();
  shard.participant.turn(now_ms);
  shard.stats.figures["bulk_writes_in_progress"] = shard.keyspace->slots().keys(kBulkDatabase);
  bool more = shard.evictor.turn(shard.age_ms, now_ms);
  more |= join_deferred_elements(parts_);
  more |= shard.keyspace->expiry().prepare(shard.clock.time(now_ms));
  more |= shard.remove_keys(now_ms);
  more |= shard.keyspace->memory().evict(kEvictionSlice);
  more |= shard.keyspace->expiry().free_discarded(kEvictionSlice);
  shard.maintenance.turn(now_ms);
  more |= shard.flushes.turn(shard.clock.time(now_ms));
  awaits_removals_ = shard.evictor.holds_writes() || shard.expiry.holds_writes();
  // A bulk write holds a lock, so it gets new credit before the parked writes do.
  return (shard.stats.figures["bulk_writes_in_progress"] != 0 && !overloaded() && shard.bulk_applier.turn(now_ms)) ||
         more;
}

BulkApplier& Shard::bulk_applier() { return impl_->bulk_applier; }
StoreMaintenance& Shard::maintenance() { return impl_->maintenance; }
void Shard::checkpoint(std::function<void(Result<>)> done) { impl_->flushes.checkpoint(std::move(done)); }

bool Shard::must_be_polled() const {
  const Impl& shard = *impl_;
  return !shard.flushes.idle() || shard.maintenance.is_awaited() || shard.evictor.is_enabled() ||
         (shard.member && (shard.member->has_new_sync() || shard.member->group().has_ready(0)));
}

// In a cluster a STRONG read still removes the expired key, or a leader with a slower clock could show it again.
void Shard::pause_expiry(bool paused) {
  impl_->expiry.set_paused(paused);
  records_.evaluation().view().keep_expired(paused && !clustered_);
}

void Shard::set_active_expiry(bool on) { impl_->expiry.set_enabled(on); }

backup::FeedStats Shard::feed_stats() const {
  backup::FeedStats stats = parts_.feed.stats(wall_ms());
  stats.copying = backup::applied_copy_phase(*impl_->keyspace) != backup::StagedCopy::Phase::kNone;
  stats.loading &= !backup::installs_copy(*impl_->keyspace);
  stats.last_backup_ms = backup::applied_last_backup_ms(*impl_->keyspace);
  return stats;
}

uint64_t Shard::table_memory_bytes() const {
  constexpr uint64_t kBytesPerExpiryEntry = 24;  // in a B-tree
  return parts_.catalog.memory_bytes() + state_.keyspace->expiry().size() * kBytesPerExpiryEntry +
         parts_.evaluation.locks().memory_bytes() + notices_.memory_bytes();
}

uint64_t Shard::feed_memory_bytes() const { return parts_.feed.memory_bytes(); }
const backup::FeedControl& Shard::feed_control() const { return parts_.feed.control(); }
bool Shard::is_out_of_memory() const { return parts_.catalog.out_of_memory(); }
uint64_t Shard::conflicts_read() const { return records_.evaluation().conflicts().conflicts_read(); }

void Shard::reset_stats() { impl_->stats.figures.reset(); }

// ---- the group

void Shard::Impl::join_group(RecoveredGroup group) {
  GroupMember::Options of_member{options.group->consensus, options.group->log_bytes};
  of_member.pinned_bytes = options.group->pinned_bytes;
  of_member.max_clock_skew_ms = options.group->max_clock_skew_ms;
  of_member.history_directory = directory + "/history";
  of_member.shards_on_disk = options.shards_on_disk;
  of_member.group.self = group.stored.self;
  const auto applied = [this](const Record& record) { parts.observers.announce_applied(record); };
  GroupMember::Services services_of_member{
      *journal,      *keyspace,        clock,
      services.send, services.to_node, [this](const StoredGroup& stored) { return flushes.store_group(stored); },
      wall_ms,       applied};
  services_of_member.to_node_urgently = services.to_node_urgently;
  services_of_member.to_node_sharing = services.to_node_sharing;
  services_of_member.vote_file = std::make_shared<VoteFile>(services.platform.files(), directory, group.stored.self);
  services_of_member.old_state = &previous_file;
  member = std::make_unique<GroupMember>(id, group.stored, of_member, std::move(services_of_member),
                                         std::move(group.raft), std::move(group.writers), group.first_unapplied,
                                         services.platform.random_word(), boot_ns());
  parts.records.set_logs(std::make_shared<RaftLog>(*member),
                         std::make_shared<OwnWriterLog>(*member, *journal, *keyspace, options.tail_may_be_lost));
  member->writers().set_backlog_limit(options.group->backlog_limit);
  parts.records.evaluation().dependencies().attach(&member->pending(), &member->unsettled());
}

Result<> Shard::found(consensus::PeerId self, LogId log, const consensus::Configuration& configuration,
                      bool replaces_disk) {
  Impl& shard = *impl_;
  CHECK(shard.options.group && !shard.founded_as && shard.journal && log.agreed());
  if (shard.keyspace->damage().needs_salvage()) return Error{ErrorCode::kCorrupt, shard.directory + " is damaged"};
  LossMarker marker(shard.services.platform.files(), shard.directory);
  if (!replaces_disk) marker.clear();
  if (Result<> marked = replaces_disk ? marker.set() : Result<>(); !marked) return marked;
  // The stored position must not lie beyond what the journal is sure to keep.
  if (Result<lmdb_store::Position> written = shard.journal->write(); !written) return written.error();
  if (shard.journal->synced() < shard.journal->written()) {
    if (Result<> synced = shard.journal->sync(); !synced) return synced;
  }
  shard.flushes.end_job();
  // The records of a single node count as a compacted log of term 1, so other replicas get them by a state transfer.
  const consensus::Index base = shard.keyspace->meta().applied()[log];
  const consensus::Term term = base == 0 ? 0 : 1;
  const StoredGroup stored{self, log, {base, term, configuration}, {term, consensus::kNoPeer}};
  shard.keyspace->meta().set_agreed_log({});
  shard.keyspace->meta().set_group_state(stored.encode());
  // Durable before anything is promised in the group's name.
  if (Result<> flushed = shard.flushes.flush_now(shard.journal->end()); !flushed) return flushed;
  shard.release_journal();
  shard.log = log;
  shard.founded_as = self;
  consensus::Recovered empty{stored.hard_state, consensus::Log(stored.base), base, false, false};
  shard.join_group({stored, std::move(empty), WriterRecovery({}, {}), shard.journal->end()});
  return {};
}

// A crash before the flush ends leaves an incomplete replica, which is deleted again.
void Shard::delete_replica() {
  Impl& shard = *impl_;
  records_.set_logs(nullptr, nullptr);
  records_.evaluation().dependencies().attach(nullptr, nullptr);
  shard.member.reset();
  shard.previous_file.drop();
  shard.keyspace->credit().drop_proposals();
  shard.keyspace->credit().set_log_room(UINT64_MAX);
  const std::string history = shard.directory + "/history";
  if (shard.services.platform.size_of(history)) shard.services.platform.remove_tree(history);
  shard.founded_as.reset();
  shard.keyspace->rebuilder().erase_all();
  shard.deleted_at_flush = shard.stats.figures["lmdb_flushes"];
  shard.flush_soon = true;
}

bool Shard::is_erasing() const { return impl_->deleted_at_flush == impl_->stats.figures["lmdb_flushes"]; }
bool Shard::coordinates() const { return impl_->member && impl_->coordinates; }
void Shard::set_coordinates(bool on) { impl_->coordinates = on; }

Result<> Shard::set_preference_list(PreferenceList nodes) {
  Impl& shard = *impl_;
  if (shard.member) shard.member->rebuilds().turns().set_replicas(nodes);
  if (shard.quorums) {
    shard.quorums->set_nodes(std::move(nodes));
    return {};
  }
  Platform& platform = shard.services.platform;
  Result<std::unique_ptr<HintStore>> hints = HintStore::open(platform, shard.directory + "/hints");
  if (!hints) return hints.error();
  ShardQuorums::Services services{*this,
                                  shard.member,
                                  *shard.journal,
                                  shard.services.to_node,
                                  [&] { return LossMarker(platform.files(), shard.directory); },
                                  platform.random_word()};
  shard.quorums = std::make_unique<ShardQuorums>(std::move(services), std::move(nodes), std::move(*hints),
                                                 boot_ns() / consensus::kMillisecond);
  return {};
}

ShardQuorums* Shard::quorums() { return impl_->quorums.get(); }

std::optional<consensus::PeerId> Shard::founded_as() const { return impl_->founded_as; }
void Shard::set_log(LogId log) {
  CHECK(clustered_ && !impl_->founded_as);
  impl_->log = log;
}
void Shard::set_active_protocol(const ActiveProtocol& of_node) { records_.evaluation().set_active_protocol(of_node); }

ShardStatus Shard::status() const {
  ShardStatus status;
  status.id = impl_->id;
  status.leads = status.serves = !impl_->options.group;
  if (impl_->member) impl_->member->describe(status, boot_ns());
  if (impl_->quorums) status.quorums = impl_->quorums->report();
  status.expiry_awaits_site = impl_->expiry.awaits_site();
  return status;
}

void Shard::set_tail_may_be_lost(bool may_be_lost) { impl_->options.tail_may_be_lost = may_be_lost; }

void Shard::set_group_limits(const GroupOptions& group) {
  if (!impl_->options.group) return;
  impl_->options.group->backlog_limit = group.backlog_limit;
  impl_->options.group->log_bytes = group.log_bytes;
  impl_->options.group->renewal_timeout_ms = group.renewal_timeout_ms;
  if (!impl_->member) return;
  impl_->member->writers().set_backlog_limit(group.backlog_limit);
  impl_->member->set_log_bytes(group.log_bytes);
}

lmdb_store::Position Shard::flushed_position() const { return impl_->releasable_position(); }

}  // namespace capstan
