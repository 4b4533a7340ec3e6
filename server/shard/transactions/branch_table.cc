#include "server/shard/transactions/branch_table.h"

#include "base/background_free.h"
#include "base/check.h"
#include "base/clock.h"
#include "server/shard/transactions/transaction_mutant.h"

namespace capstan {
namespace {

// Older than any running transaction, so that none waits for a branch in doubt while it holds other locks.
constexpr LockAge kRestoredAge{INT64_MIN, 0};

LockTarget target_of(const PreparedRow::LockedRange& range) {
  if (!range.database) return LockTarget::everything();
  return range.name ? LockTarget(KeyRef(*range.database, *range.name)) : LockTarget::whole_database(*range.database);
}

}  // namespace

void Branch::rerun_at(Hlc requested, Hlc own) {
  CHECK(state == State::kOpen, "transactions rule 10: only an open branch runs again");
  requested_timestamp = requested;
  timestamp = own;
  last_change_ms = 0;
  dated_locks = locks.locks().size();
  drop_collections();
  guests.clear();
  progress = {};
  bulk_writes = {};
  writes.reset();
  function_calls.undo();
  arguments.clear();
  argument_bytes = 0;
  locked_effects = 0;
}

void Branch::keep(const OwnedArguments& words) {
  argument_bytes += words.unshared_bytes();
  arguments.push_back(words.share());
}

uint64_t Branch::memory_bytes() const {
  constexpr uint64_t kLockBytes = sizeof(Lock) + 64;  // with its entry in the lock table
  return argument_bytes + arguments.capacity() * sizeof(OwnedArguments) + locks.locks().size() * kLockBytes +
         (writes ? writes->effects.memory_bytes() : 0) + progress.calls.capacity() * sizeof(BranchCall) +
         progress.results.capacity() * sizeof(CallResult) + progress.unsent_bytes;
}

void Branch::drop_collections() {
  for (auto& [key, changed] : collections) {
    if (changed.collection && changed.collection->changes() > kSlowToFree)
      free_in_background(std::move(changed.collection));
  }
  collections.clear();
}

bool Branch::needs_sealing() const { return !bulk_writes.empty() || (!is_sealing && bulk_writes.saw_large_effect()); }

BranchTable::BranchTable(ShardState& shard, LockTable& locks, LockGate& guard, RecordObservers& observers)
    : shard_(shard), locks_(locks), guard_(guard), observers_(observers), reader_(*shard.keyspace) {
  guard_.set_owners(*this);
}

// ---- terms

void BranchTable::load_locks() {
  const GroupMember* const member = shard_.member.get();
  const bool leads = member != nullptr && member->group().leads();
  const consensus::Term term = !shard_.clustered ? 1 : leads ? member->group().term() : 0;
  if (std::exchange(term_, term) != term) clear();
  if (term == 0 || loaded_ == Loaded::kYes) return;
  const Loaded possible = member == nullptr || member->serves() ? Loaded::kYes
                          : member->serves_reads()              ? Loaded::kForReads
                                                                : Loaded::kNo;
  if (possible <= loaded_) return;
  clear();
  read_rows();
  loaded_ = possible;
}

void BranchTable::clear() {
  if (!branches_.empty()) guard_.note_released();
  loaded_ = Loaded::kNo;
  branches_.clear();
  committed_.clear();
  decisions_.clear();
  forgotten_.clear();
}

void BranchTable::read_rows() {
  for (const TransactionRowName& name : transaction_rows(*shard_.keyspace)) {
    if (name.kind == TransactionRowName::Kind::kPrepared) {
      restore(name.id);
    } else if (std::optional<DecisionRow> row = DecisionRow::decode(read_row(name))) {
      decisions_.emplace(name.id, Decision{std::move(*row)});
    } else {
      throw lmdb_store::DamagedData("a transaction's decision is malformed");
    }
  }
}

// The result is valid until end_read() or the next call.
std::string_view BranchTable::read_row(const TransactionRowName& name) {
  const std::string key = name.encode();
  reader_.begin(false, 0, {{}, {}, shard_.keyspace->meta().applied()});
  reader_.rows().read_at_once(true);
  return reader_.strings().get(KeyRef(kSystemDatabase, reader_.keep(key))).value;
}

// Frees the reader's copy of a long row.
void BranchTable::end_read() { reader_.begin(false, 0, {{}, {}, Clock()}); }

WriteSet BranchTable::decode_writes(const PreparedRow& row) const {
  WriteSet writes;
  Record& record = writes.effects.record();
  Decoder in(row.record);
  if (!decode_record_into(row.log, in, record)) throw lmdb_store::DamagedData("a prepared write set is malformed");
  if (shard_.member) shard_.member->retired_writers().complete(record.context);
  writes.effects.own_bytes();
  writes.now_ms = record.hlc.ms();
  return writes;
}

// Weak writes may have changed any of its keys since, so the branch counts as disturbed.
void BranchTable::restore(TransactionId id) {
  branches_.erase(id);
  const std::optional<PreparedRow> row = PreparedRow::decode(read_row({TransactionRowName::Kind::kPrepared, id}));
  end_read();
  if (!row) throw lmdb_store::DamagedData("a prepared transaction is malformed");
  WriteSet writes = decode_writes(*row);
  Branch& branch = open(id, kRestoredAge, writes.head().hlc);
  branch.state = Branch::State::kPrepared;
  branch.opened_ms = branch.heard_ms = 0;
  branch.seen = writes.head().context;
  branch.writes = std::move(writes);
  branch.locks.set_disturbed(true);
  if (is_mutant(TransactionMutant::kForgetsPreparedLocks)) return;
  for (const PreparedRow::LockedRange& range : row->locks) {
    if (range.database != kBulkDatabase || !is_mutant(TransactionMutant::kForgetsPreparedStaging))
      locks_.restore(target_of(range), branch.locks);
  }
}

void BranchTable::turn() try {
  if (branches_.empty() && decisions_.empty() && !has_transaction_rows(*shard_.keyspace)) return;
  load_locks();
  if (changes_.needs_pruning()) changes_.prune(oldest_time_ms());
  std::erase_if(committed_, [this](const TransactionId& id) {
    const Branch& branch = branches_.at(id);
    const bool applied = shard_.keyspace->meta().applied()[shard_.log] >= branch.commit_index;
    if (applied) erase(branch);
    return applied;
  });
} catch (const lmdb_store::DamagedData&) {
  loaded_ = Loaded::kNo;  // commands report it
}

// ---- branches

Branch* BranchTable::find(const TransactionId& id) {
  const auto found = branches_.find(id);
  return found == branches_.end() ? nullptr : &found->second;
}

uint64_t BranchTable::memory_bytes() const {
  uint64_t bytes = 0;
  for (const auto& [id, branch] : branches_) bytes += branch.memory_bytes();
  return bytes;
}

Branch& BranchTable::open(const TransactionId& id, LockAge age, Hlc timestamp) {
  CHECK(!branches_.contains(id), "transactions rule 2: a branch is opened once");
  if (branches_.empty()) changes_.reset(shard_.clock.last().ms());
  Branch& branch = branches_.try_emplace(id, id, age).first->second;
  branch.requested_timestamp = branch.timestamp = timestamp;
  branch.opened_ms = branch.heard_ms = monotonic_ms();
  observers_.add(*this);
  return branch;
}

void BranchTable::erase(const Branch& branch) {
  branches_.erase(TransactionId(branch.id));
  guard_.note_released();
}

void BranchTable::release(Branch& branch) {
  if (shard_.keyspace->meta().applied()[shard_.log] >= branch.commit_index) return erase(branch);
  branch.state = Branch::State::kCommitted;
  committed_.push_back(branch.id);
}

void BranchTable::abort_open() {
  if (is_mutant(TransactionMutant::kClosesOverOpenBranches)) return;
  std::erase_if(branches_, [](const auto& each) { return each.second.state == Branch::State::kOpen; });
  guard_.note_released();
}

bool BranchTable::any_prepared() const {
  return std::ranges::any_of(branches_,
                             [](const auto& each) { return each.second.state == Branch::State::kPrepared; }) &&
         !is_mutant(TransactionMutant::kClosesOverPreparedBranches);
}

bool BranchTable::works_in_slices() const {
  return std::ranges::any_of(
      branches_, [](const auto& each) { return each.second.was_sliced && each.second.state == Branch::State::kOpen; });
}

void BranchTable::mark_prepared(Branch& branch) {
  branch.state = Branch::State::kPrepared;
  branch.prepare_number = next_prepare_++;
}

void BranchTable::mark_publishing(Branch& branch) {
  if (branch.state == Branch::State::kOpen) branch.prepare_number = next_prepare_++;
  branch.state = Branch::State::kPublishing;
  branch.heard_ms = monotonic_ms();
}

bool BranchTable::delays_scan(uint64_t& arrival) try {
  if (arrival == 0) arrival = next_prepare_;
  if (!guard_.active() || is_mutant(TransactionMutant::kScansIgnoreLocks)) return false;
  load_locks();
  const bool delays = std::ranges::any_of(branches_, [this, arrival](const auto& each) {
    CHECK(each.second.prepare_number < next_prepare_, "runs rule 5: a new scan follows every prepared branch");
    const Branch::State state = each.second.state;
    return (state == Branch::State::kPrepared || state == Branch::State::kPublishing) &&
           each.second.prepare_number < arrival;
  });
  if (delays) guard_.expect_retry();
  return delays;
} catch (const lmdb_store::DamagedData&) {
  return false;  // an operator must still be able to list the keys
}

TimeWindow BranchTable::window_of(Branch& branch) const {
  CHECK(branch.dated_locks <= branch.locks.locks().size(), "transactions rule 10: a branch keeps its locks");
  for (const auto& lock : std::span(branch.locks.locks()).subspan(branch.dated_locks)) {
    if (lock->target().database != kBulkDatabase)
      branch.last_change_ms = std::max(branch.last_change_ms, changes_.last_change_ms(lock->target()));
  }
  branch.dated_locks = branch.locks.locks().size();
  const int64_t deadline_ms = branch.writes ? branch.writes->first_deadline_ms : INT64_MAX;
  const int64_t offset_ms = branch.requested_timestamp.ms() - branch.timestamp.ms();
  return {branch.last_change_ms + offset_ms,
          std::clamp(deadline_ms, branch.timestamp.ms(), TimeWindow::kOpenEnd) + offset_ms};
}

int64_t BranchTable::oldest_time_ms() const {
  int64_t oldest_ms = INT64_MAX;
  for (const auto& [id, branch] : branches_) {
    if (branch.state == Branch::State::kOpen) oldest_ms = std::min(oldest_ms, branch.timestamp.ms());
  }
  return oldest_ms;
}

void BranchTable::note_changes(const Record& record) {
  if (!branches_.empty()) changes_.add(record);
}

void BranchTable::on_applied(const Record& record) {
  if (record.dot.log.agreed() || branches_.empty()) return;
  note_changes(record);
  for (const Database database : record.clears) locks_.disturb(LockTarget::whole_database(database));
  for (const KeyEffect& effect : record.keys) locks_.disturb(KeyRef(effect.database, effect.key));
}

void BranchTable::forget(const TransactionId& id) {
  if (decisions_.erase(id) != 0) forgotten_.push_back(id);
}

}  // namespace capstan
