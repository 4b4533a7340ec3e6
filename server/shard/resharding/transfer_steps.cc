#include "server/shard/resharding/transfer_steps.h"

#include <algorithm>

#include "base/check.h"
#include "server/commands/data/dump/import_marks.h"
#include "server/feed/change_import.h"
#include "server/shard/commands/command_parts.h"
#include "server/shard/old_data.h"
#include "server/shard/resharding/copy_reader.h"
#include "server/shard/resharding/transfer_messages.h"
#include "server/shard/transactions/branch_table.h"
#include "server/table/run_command.h"

namespace capstan {
namespace {

// Evaluates one step into the record that has begun.
class TransferEvaluation {
 public:
  TransferEvaluation(CommandParts& parts, BranchTable& branches, const TransferRequest& request, int64_t now_ms)
      : parts_(parts), branches_(branches), request_(request), now_ms_(now_ms) {}

  // The effects borrow the request.
  TransferReply run() {
    load();
    if (request_.step == Step::kMeasure) measure_some_keys(request_, keyspace_, reply_);
    if (request_.step == Step::kBegin || request_.step == Step::kEnd) join();
    if (state_.id == request_.id) take_step();
    if (changed_) evaluation_.strings().set(KeyRef(kSystemDatabase, backup::kTransferStateKey), keep(state_));
    if (reply_.obstacle.empty()) reply_.obstacle = obstacle();
    std::erase_if(control_.subscribers, [this](const backup::Subscriber& each) { return each.expires_ms <= now_ms_; });
    return std::move(reply_);
  }

 private:
  using Step = TransferRequest::Step;
  using Stage = backup::TransferState::Stage;
  using Status = TransferReply::Status;

  template <typename Message>
  std::string_view keep(const Message& message) {
    return evaluation_.keep(to_bytes(message));
  }

  // With the leader's pending records.
  void load() {
    const auto read = [this](Database database, std::string_view key) {
      return evaluation_.strings().get(KeyRef(database, key)).value;
    };
    state_ = from_bytes<backup::TransferState>(read(kSystemDatabase, backup::kTransferStateKey))
                 .value_or(backup::TransferState());
    state_.is_handover = false;
    has_pending_step_ = evaluation_.saw_pending();
    control_ =
        from_bytes<backup::FeedControl>(read(kFeedDatabase, backup::kControlKey)).value_or(backup::FeedControl());
  }

  void store_control() {
    const KeyRef key(kFeedDatabase, backup::kControlKey);
    if (control_.read_only() || !control_.subscribers.empty()) return evaluation_.strings().set(key, keep(control_));
    evaluation_.keys().remove(key);
  }

  void take_step() {
    const Step step = request_.step;
    const bool sends = state_.stage == Stage::kSending;
    if (step == Step::kEnd) end();
    if (step == Step::kErase) erase();
    if (step == Step::kBegin && (sends || state_.stage == Stage::kReleased)) subscribe();
    if (step == Step::kRead) read_batch(request_, keyspace_, parts_.feed, now_ms_, reply_);
    if (step == Step::kRelease && sends) release();
    if (step == Step::kCancel && sends) cancel();
    if (step < Step::kStart || state_.stage != Stage::kReceiving) return;
    if (request_.serial != state_.serial || has_pending_step_) return refuse(Status::kBusy);
    if (step == Step::kStart) return start();
    if (step == Step::kRestart) return set_cursor(std::nullopt);
    if (!is_intact()) return refuse(Status::kSpoiled, "a database of the target was flushed");
    if (step == Step::kApply) return apply();
    step == Step::kPrepare ? prepare() : acquire();
  }

  void refuse(Status status, std::string_view reason = {}) {
    reply_.status = status;
    reply_.obstacle = reason;
  }

  std::string_view obstacle() {
    if (control_.read_only()) return "a shard is a standby, or is being restored";
    if (has_import_marks(evaluation_)) return "an import is unfinished";
    return parts_.feed.serves_snapshot(now_ms_) ? "a backup is reading a snapshot" : "";
  }

  bool has_keys(Database database) const {
    for (Slot slot = request_.slots.first; slot < request_.slots.end; ++slot) {
      if (!keyspace_.slots().at(database, slot).empty()) return true;
    }
    return false;
  }

  // ---- either shard

  void join() {
    if (state_.id >= request_.id) return;
    state_ = {.id = request_.id,
              .stage = parts_.shard.id == request_.source ? Stage::kSending : Stage::kReceiving,
              .source = request_.source,
              .target = request_.target,
              .slots = request_.slots,
              .owned = request_.owned,
              .acquired = state_.acquired};
    changed_ = true;
  }

  void end() {
    if (state_.stage == Stage::kEnded) return;
    state_.stage = Stage::kEnded;
    state_.cursor.reset();
    changed_ = true;
    evaluation_.keys().remove(KeyRef(kSystemDatabase, backup::kIntactCopyKey));
    if (unsubscribe()) store_control();
  }

  // A shard without slots is cleared in one record.
  void erase() {
    // The source is asked only after the acquisition. It lacks its release if a new cluster was forced from a replica
    // that was behind.
    if (parts_.shard.id == state_.source && state_.owned.contains(state_.slots.first)) give_up_slots();
    const bool receives = state_.stage == Stage::kReceiving;
    if (state_.owned.contains(state_.slots.first) || (receives && state_.cursor)) return refuse(Status::kBusy);
    for (KeyPosition at = KeyPosition::of(request_.position); at.database < kUserDatabases; at = {++at.database}) {
      if (!has_keys(at.database)) continue;
      if (state_.owned.size() != 0 && !keyspace_.credit().allows(lmdb_store::Flow::kErasure)) {
        reply_.position = request_.position;  // a reply without one would end the erasure
        return refuse(Status::kBusy);
      }
      changed_ = true;  // so that the feed leaves the record out
      if (state_.owned.size() == 0) {
        evaluation_.effects().clear(at.database);
        continue;
      }
      at.scan = backup::erase_some_keys(at.database, state_.slots, at.scan, keyspace_, evaluation_.effects());
      reply_.position = at.scan != 0 ? at.encoded() : KeyPosition{++at.database}.encoded();
      return;
    }
  }

  // ---- the source

  bool unsubscribe() {
    const auto is_transfer = [](const backup::Subscriber& each) { return each.name == backup::kTransferSubscriber; };
    return std::erase_if(control_.subscribers, is_transfer) != 0;
  }

  void subscribe() {
    constexpr int64_t kLeaseMs = 3'600'000;
    constexpr uint64_t kBufferBytes = uint64_t{1} << 30;
    unsubscribe();
    control_.subscribers.push_back(
        {std::string(backup::kTransferSubscriber), now_ms_ + kLeaseMs, kBufferBytes, request_.acknowledged_ms});
    store_control();
  }

  bool has_bulk_write() {
    bool found = has_keys(kBulkDatabase);
    evaluation_.dependencies().read_all_pending(
        kBulkDatabase, [&](std::string_view name, const auto&) { found |= state_.slots.contains(slot_of(name)); });
    return found;
  }

  // No new branch opens in this phase. A shard that is merged away must also have no decision that others may ask for.
  void release() {
    if (request_.attempt <= state_.cancelled_attempt) return refuse(Status::kBusy);
    if (control_.read_only() || has_import_marks(evaluation_)) return refuse(Status::kBusy);
    if (!branches_.branches().empty() || (request_.merges && !branches_.decisions().empty()))
      return refuse(Status::kBusy, "a transaction is open");
    if (has_bulk_write()) return refuse(Status::kBusy, "a large write is being applied");
    CHECK(state_.stage == Stage::kSending, "moving slots rule 4: the source releases once");
    state_.stage = Stage::kReleased;
    state_.target_start = request_.target_start;
    state_.is_handover = true;
    give_up_slots();
  }

  void give_up_slots() {
    state_.owned = request_.merges ? SlotRange{0, 0} : SlotRange{state_.owned.first, state_.slots.first};
    changed_ = true;
  }

  void cancel() {
    CHECK(state_.stage == Stage::kSending, "moving slots rule 4: a release is never cancelled");
    state_.cancelled_attempt = std::max(state_.cancelled_attempt, request_.attempt);
    changed_ = true;
  }

  // ---- the target

  void set_cursor(std::optional<backup::CopyCursor> cursor) {
    CHECK(!has_pending_step_ && request_.serial == state_.serial, "moving slots rule 1: the target imports in order");
    state_.cursor = std::move(cursor);
    ++state_.serial;
    changed_ = true;
  }

  bool is_intact() {
    return state_.cursor &&
           (!request_.merges || evaluation_.keys().exists(KeyRef(kSystemDatabase, backup::kIntactCopyKey)));
  }

  void start() {
    for (Database database = 0; database < kUserDatabases; ++database) {
      if (has_keys(database)) return refuse(Status::kSpoiled);
    }
    if (request_.merges) evaluation_.strings().set(KeyRef(kSystemDatabase, backup::kIntactCopyKey), "1");
    set_cursor(backup::CopyCursor());
  }

  void apply() {
    const auto is_locked = [this](const auto& session) {
      return parts_.lock_gate.is_in_transaction(KeyRef(kSessionDatabase, session.first));
    };
    if (!keyspace_.credit().allows(lmdb_store::Flow::kBackground) ||
        std::ranges::any_of(request_.batch.sessions, is_locked))
      return refuse(Status::kBusy);
    backup::import_changes(request_.batch.changes, keyspace_, evaluation_.effects());
    for (const auto& [client, remembered] : request_.batch.sessions)
      RememberedReplies(evaluation_).merge(client, remembered);
    if (request_.batch.generation != Generation::kNewest)
      evaluation_.strings().set(KeyRef(kSystemDatabase, old_data_key(request_.batch.generation)), "1");
    set_cursor(request_.cursor);
  }

  // The feed of a new shard begins after this record.
  void prepare() {
    if (control_.read_only() || has_import_marks(evaluation_)) return refuse(Status::kBusy);
    if (request_.merges) return;
    control_.subscribers = request_.control.subscribers;
    unsubscribe();
    store_control();
    set_cursor(state_.cursor);
    reply_.target_start = keyspace_.meta().applied();
    reply_.target_start.merge({evaluation_.effects().record().dot});
  }

  // A prepared FLUSHALL would remove the keys that the source has got since its own part of it.
  void acquire() {
    if (!branches_.branches().empty()) return refuse(Status::kBusy, "a transaction is open");
    const SlotRange own = state_.owned;
    const SlotRange moved = state_.slots;
    state_.owned = request_.merges ? SlotRange{std::min(own.first, moved.first), std::max(own.end, moved.end)} : moved;
    state_.stage = Stage::kAcquired;
    state_.acquired = state_.id;
    state_.is_handover = true;
    set_cursor(std::nullopt);
    evaluation_.keys().remove(KeyRef(kSystemDatabase, backup::kIntactCopyKey));
  }

  CommandParts& parts_;
  BranchTable& branches_;
  const TransferRequest& request_;
  const int64_t now_ms_;
  Evaluation& evaluation_ = parts_.evaluation;
  lmdb_store::Keyspace& keyspace_ = *parts_.shard.keyspace;
  TransferReply reply_;
  backup::TransferState& state_ = reply_.state;
  backup::FeedControl& control_ = reply_.control;
  bool has_pending_step_ = false;  // changes are imported into the applied state, so they must wait for it
  bool changed_ = false;           // state_
};

CommandResult fail_transfer_step(CommandParts& parts, std::string_view error, resp::OutputBuffer& out) {
  parts.evaluation.rows().read_at_once(false);
  parts.records.discard();
  resp::Writer(out, resp::Protocol::kResp2).error(error);
  return Outcome::kDone;
}

}  // namespace

// The reply waits until all applied weak writes have settled, and on a single node until the journal is synced. So
// nothing that the driver has learnt can be taken back.
CommandResult run_transfer_step(CommandParts& parts, BranchTable& branches, std::string_view request, int64_t now_ms,
                                resp::OutputBuffer& out) try {
  const std::optional<TransferRequest> decoded = from_bytes<TransferRequest>(request);
  if (!decoded) return fail_transfer_step(parts, "ERR malformed step of a slot transfer", out);
  if (!parts.records.has_room()) return fail_transfer_step(parts, kDiskFullError, out);
  if (!std::exchange(parts.has_fetched_for_transfer, false)) {
    parts.missing_rows.assign(plan_transfer_step(*decoded, *parts.shard.keyspace, parts.feed));
    parts.has_fetched_for_transfer = !parts.missing_rows.empty();
    if (parts.has_fetched_for_transfer) return Outcome::kFetch;
  }
  branches.load_locks();
  OpenRecord record = parts.records.begin(Level::kStrong, now_ms, true);
  record.from_feed = true;
  parts.evaluation.dependencies().add_all_keys();
  parts.evaluation.rows().read_at_once(true);
  const TransferReply reply = TransferEvaluation(parts, branches, *decoded, now_ms).run();
  parts.evaluation.rows().read_at_once(false);
  parts.evaluation.lookups().take();
  if (const Result<> proposed = parts.records.propose(record); !proposed)
    return fail_transfer_step(parts, proposal_error_reply(proposed.error()), out);
  CommandResult result = parts.records.finish(record);
  result.record = nullptr;  // it views the request
  const lmdb_store::Journal& journal = *parts.shard.journal;
  if (!parts.shard.clustered && journal.synced() < journal.end()) {
    result.outcome = TaskOutcome::kHeld;
    result.completion = {Completion::Kind::kSync, journal.end()};
  }
  out.append(reply.encode());
  return result;
} catch (const lmdb_store::DamagedData&) {
  parts.evaluation.lookups().take();
  return fail_transfer_step(parts, kCorruptError, out);
}

}  // namespace capstan
