#include "server/shard/commands/record_committer.h"

#include <algorithm>

#include "formats/feed/group_mark.h"
#include "server/feed/transfer_state.h"
#include "server/shard/commands/flush_claim.h"
#include "server/shard/replica/replica_view.h"
#include "server/table/key_positions.h"
#include "server/table/run_command.h"

namespace capstan {
namespace {

bool changes_user_keys(const Record& record) {
  return std::any_of(record.keys.begin(), record.keys.end(),
                     [](const KeyEffect& key) { return key.database < kUserDatabases; });
}

// The encoded key effect for a shared record, or nothing if no reader needs it.
std::string_view group_mark(const backup::ChangeFeed& feed) {
  if (!feed.has_link()) return {};
  static const std::string kEncoded = [] {
    Record record;
    record.keys.push_back({backup::kGroupMark.database, true, backup::kGroupMark.key, {}});
    std::string bytes;
    Encoder out(bytes);
    encode_key_effects(record, out);
    return bytes;
  }();
  return kEncoded;
}

// A command may read system keys without naming them, and so would miss their changes in an open shared record.
bool changes_only_user_keys(const Record& record) {
  return record.clears.empty() &&
         std::ranges::all_of(record.keys, [](const KeyEffect& key) { return key.database < kUserDatabases; });
}

// A net effect cannot say that a field was removed and set again, which moves it to the end of a small hash.
bool removes_fields(const KeyEffect& key) {
  return std::ranges::any_of(key.elements, [](const ElementEffect& element) {
    return element.kind == ElementKind::kField && element.action == ElementEffect::Action::kRemove;
  });
}

SharedRecord::Part part_of(const OpenRecord& record) {
  return record.continues() ? SharedRecord::Part::kReplacesLast : SharedRecord::Part::kNew;
}

// A clear also removes the hidden keys that a merge has copied so far. Without this key, the copy starts again.
[[gnu::noinline]] void spoil_hidden_copy(const ShardState& shard, Effects& effects) {
  const std::string_view key = backup::kIntactCopyKey;
  const bool exists = shard.keyspace->slots().at(kSystemDatabase, slot_of(key)).keys != 0 ||
                      ReplicaView(shard).has_pending_write(kSystemDatabase, key);
  if (exists && std::ranges::min(effects.record().clears) < kUserDatabases) effects.remove(kSystemDatabase, key);
}

struct Closer final : CommandState {
  explicit Closer(std::shared_ptr<const bool> all) : closers(std::move(all)) {}
  bool holds_locks() const override { return true; }

  const std::shared_ptr<const bool> closers;
};

}  // namespace

std::unique_ptr<CommandState> RecordCommitter::begin_closing() {
  is_closing_ = true;
  return std::make_unique<Closer>(closers_);
}

bool RecordCommitter::is_still_closing() const {
  is_closing_ = closers_.use_count() > 1 || ReplicaView(shard_).has_pending_write(kFeedDatabase, backup::kControlKey);
  return is_closing_;
}

[[gnu::always_inline]] inline OpenRecord RecordCommitter::begin_at(Level level, int64_t now_ms, bool by_write,
                                                                   std::optional<Hlc> shared_timestamp) {
  // The shard's clock advances to this timestamp only if the record is proposed.
  const int64_t time_ms = shard_.clock.time(now_ms);
  const Hlc timestamp = shared_timestamp.value_or(std::max(Hlc{shard_.clock.last().value + 1}, Hlc::at_ms(time_ms)));
  ReplicationLog& log = level == Level::kStrong ? *strong_log_ : *weak_log_;
  const Dot dot = log.next_dot(by_write);
  shared_write_set_ = {.now_ms = now_ms};
  evaluation_.begin(level == Level::kStrong, std::max(time_ms, timestamp.ms()), {dot, timestamp, log.next_context()});
  return {&log, level, by_write};
}

OpenRecord RecordCommitter::begin(Level level, int64_t now_ms, bool by_write) {
  close_shared_record();
  return begin_at(level, now_ms, by_write, std::nullopt);
}

// A pending change of the feed's control key may be a user's subscription.
void RecordCommitter::begin_group() {
  shares_records_ = shard_.member && shard_.member->serves() && !feed_.has_user_reader() &&
                    !ReplicaView(shard_).has_pending_write(kFeedDatabase, backup::kControlKey);
}

void RecordCommitter::end_group() {
  close_shared_record();
  shares_records_ = false;
}

OpenRecord RecordCommitter::begin_shared(int64_t now_ms, bool by_write) {
  const SharedRecord& shared = shard_.member->shared();
  return begin_at(Level::kStrong, now_ms, by_write, shared.is_open() ? std::optional(shared.head().hlc) : std::nullopt);
}

// The first keys of a record stay in one write set, so that a few hot keys may take turns. A read of other keys does
// not join them, because its reply need not wait for the record.
bool RecordCommitter::choose_write_set(const Call& call, bool may_continue) {
  using KeyPlace = SharedRecord::KeyPlace;
  constexpr size_t kFewKeys = 8;
  const SharedRecord& shared = shard_.member->shared();
  if (!shared.is_open()) return false;
  KeyPlace place = KeyPlace::kNowhere;
  for_each_key(*call.spec, call.args, [&](size_t i) { place = std::max(place, shared.find_key(call.args[i])); });
  const bool can_continue = may_continue && shared_write_set_.commands != 0 && shared_write_set_.now_ms == call.now_ms;
  if (place == KeyPlace::kNowhere) return can_continue && (call.spec->flags & kWrite) != 0 && shared.keys() < kFewKeys;
  if (place == KeyPlace::kLastPart && can_continue) return true;
  close_shared_record();
  return false;
}

OpenRecord RecordCommitter::continue_shared(bool by_write) {
  const Effects& effects = evaluation_.effects();
  CHECK(!effects.empty() && effects.record().dot == shard_.member->shared().head().dot,
        "groups rule 3: nothing else is evaluated between the commands of a write set");
  evaluation_.expired() = {};
  evaluation_.lookups().take_use();
  shared_write_set_.written_bytes = evaluation_.memory().written_bytes();
  return {.log = strong_log_.get(),
          .by_write = by_write,
          .earlier_commands = std::exchange(shared_write_set_.commands, uint8_t{0})};
}

std::span<const std::string_view> RecordCommitter::keep_arguments(std::span<const std::string_view> arguments) {
  kept_arguments_.clear();
  for (const std::string_view argument : arguments) kept_arguments_.push_back(evaluation_.effects().keep(argument));
  return kept_arguments_;
}

// The effects of a read go alone, because tracking must not take an expiry for the client's own write. So does a
// command that has met damage, because it may hand over the leadership. The limit on a request's memory must not count
// the earlier commands of the write set.
bool RecordCommitter::try_sharing(OpenRecord& record) {
  constexpr size_t kMaxEffectBytes = 64 << 10;
  const Effects& effects = evaluation_.effects();
  const SharedRecord& shared = shard_.member->shared();
  if (evaluation_.damage() != Damage::kNone) return !shared.is_open();
  if (record.continues()) {
    const MemoryMeter& memory = evaluation_.memory();
    if (memory.is_stopped() || effects.empty()) return false;
    if (memory.written_bytes() == shared_write_set_.written_bytes && shared.is_last_part(effects.record())) return true;
  }
  if (effects.empty()) return true;
  record.is_shared = record.by_write && changes_only_user_keys(effects.record()) &&
                     effects.estimated_bytes() <= kMaxEffectBytes &&
                     (shared.is_open() ? shared.can_add(effects.record(), part_of(record)) : shard_.member->serves());
  return record.is_shared || !shared.is_open();
}

// Each command encodes the whole write set again, so that must stay small. The mark for a standby's link needs the
// slots of each command.
bool RecordCommitter::can_be_continued(const OpenRecord& record) {
  constexpr size_t kMaxCommands = 32;
  constexpr size_t kMaxEncodedBytes = 2048;
  const SharedRecord& shared = shard_.member->shared();
  const bool is_last_part = record.is_shared ? record.proposed : record.continues();
  return is_last_part && shared.is_open() && shared.last_part_bytes() <= kMaxEncodedBytes &&
         record.earlier_commands + size_t{1} < kMaxCommands && !evaluation_.saw_unsettled() &&
         !evaluation_.memory().was_checked() && !feed_.has_link() &&
         std::ranges::none_of(evaluation_.effects().record().keys, removes_fields);
}

Result<> RecordCommitter::propose(OpenRecord& record) {
  Effects& effects = evaluation_.effects();
  if (evaluation_.damage() == Damage::kInWrite) [[unlikely]] {
    discard();
    return Error{ErrorCode::kInvalid, std::string(kCorruptError)};
  }
  if (record.continues() && !record.is_shared) return {};  // the effects are those of earlier commands
  const std::string_view receipts = receipt_source_ != nullptr && record.ends_request ? (*receipt_source_)() : "";
  if (effects.empty() && receipts.empty()) return {};
  // On a standby, reads remove neither expired keys nor losing siblings.
  if (read_only() && !record.from_feed && !record.completes && changes_user_keys(effects.record())) [[unlikely]] {
    discard();
    return {};
  }
  if (needs_flush_claim(effects.record()) && record.by_write && !record.from_feed && !record.completes) [[unlikely]] {
    if (Result<> claimed = claim_flush(shard_, effects.record()); !claimed) {
      evaluation_.events().clear();
      return claimed;
    }
  }
  if (lock_gate_.active() && !record.from_feed) [[unlikely]]
    lock_gate_.cancel_overwritten(effects);
  if (!effects.record().clears.empty()) [[unlikely]]
    spoil_hidden_copy(shard_, effects);
  observers_.announce_proposal(effects.record(), record.by_write, record.only_expires);
  Result<> committed =
      record.is_shared ? shard_.member->propose_shared(effects.record(), part_of(record), receipts, group_mark(feed_))
                       : record.log->commit(effects.record(), receipts);
  if (!committed) [[unlikely]] {
    evaluation_.events().clear();
    const bool is_too_large = committed.error().code == ErrorCode::kFull && effects.is_large() && !record.completes &&
                              shard_.journal->space().in_reserve && has_room();
    return is_too_large ? too_large_for_disk() : committed;
  }
  // In a cluster the replica announces the record when it applies it.
  if (!shard_.member) observers_.announce_applied(effects.record());
  if (record.is_shared && shard_.member->shared().is_full()) close_shared_record();
  record.proposed = true;
  ++shard_.stats.records;
  shard_.stats.figures["expired_keys"] += evaluation_.expired().keys;
  shard_.stats.figures["expired_subkeys"] += evaluation_.expired().fields;
  return {};
}

CommandResult RecordCommitter::finish(const OpenRecord& record) {
  CommandResult result(TaskOutcome::kDone);
  if (record.proposed) result.record = &evaluation_.effects().record();
  if (!evaluation_.events().empty()) [[unlikely]]
    result.events.swap(evaluation_.events());
  if (evaluation_.effects().is_large()) [[unlikely]]
    free_effects();
  if (!shard_.member) return result;  // a single node's log has no conditions
  // Messages follow the client's earlier writes even if no record carries them, as when a script only publishes.
  const bool follows_pending = evaluation_.saw_pending() || record.continues() || !result.events.empty();
  if (record.may_be_continued && can_be_continued(record)) shared_write_set_.commands = record.earlier_commands + 1;
  await(result, record.log->completion(record.proposed, {follows_pending, evaluation_.saw_unsettled()}));
  return result;
}

// Otherwise they would stay until the shard's next command, and so while a replica decodes and applies the record.
void RecordCommitter::free_effects() {
  evaluation_.drop_caches();
  evaluation_.effects().drop_keys();
}

void RecordCommitter::discard() {
  evaluation_.effects().reset();
  evaluation_.events().clear();
}

// Only a bulk write needs atomicity. Other background work, such as expiry and eviction, changes each key by itself.
bool RecordCommitter::commit_in_background(OpenRecord record) {
  Effects& effects = evaluation_.effects();
  if (feed_.has_link() && !record.completes && effects.record().keys.size() > 1 && changes_user_keys(effects.record()))
    effects.remove(backup::kGroupMark.database, backup::kGroupMark.key);
  if (!propose(record) || !record.proposed) return false;
  CommandResult result = finish(record);
  result.record = nullptr;  // the next record may begin before the result is taken
  if (!result.events.empty()) background_results_.push_back(std::move(result));
  return true;
}

CommandResult RecordCommitter::confirm(Level level, bool saw_unsettled) {
  CommandResult result(TaskOutcome::kDone);
  if (shard_.member && level == Level::kStrong)
    await(result, strong_log_->completion(false, {.pending = true, .unsettled = saw_unsettled}));
  return result;
}

void RecordCommitter::await(CommandResult& result, const Completion& completion) const {
  result.completion = completion;
  if (fate(completion) != ReplyFate::kTrue) result.outcome = TaskOutcome::kHeld;
}

ReplyFate RecordCommitter::fate(const Completion& completion) const {
  if (completion.kind == Completion::Kind::kRaft) return shard_.member->fate(completion.gate);
  const bool met = completion.kind == Completion::Kind::kNothing || shard_.journal->synced() >= completion.position;
  return met ? ReplyFate::kTrue : ReplyFate::kOpen;
}

}  // namespace capstan
