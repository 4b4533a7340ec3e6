#include "server/shard/bulk/bulk_applier.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "server/process/log.h"

namespace capstan {
namespace {

// Other clients' writes queue behind these records. But between distant nodes, a few per round trip would keep the key
// locked for longer than commands wait.
size_t max_chunks_in_flight(const consensus::Group& group) {
  constexpr consensus::Time kTimePerChunk = 2 * consensus::kMillisecond;
  return static_cast<size_t>(std::min<consensus::Time>(3 + group.round_trip() / kTimePerChunk, 64));
}

}  // namespace

bool BulkApplier::may_write() const {
  return enabled_ && records_.has_room() && records_.is_primary() &&
         (!shard_.clustered || (shard_.member && shard_.member->serves()));
}

bool BulkApplier::has_room_for_copy() const {
  return shard_.journal->space().allows(lmdb_store::DiskUse::kCommittedCopy);
}

bool BulkApplier::makes_progress() const {
  if (shard_.keyspace->applier().has_deferred()) return true;
  return may_write() && !shard_.keyspace->damage().damaged() && !shard_.stats.last_flush_failed && has_room_for_copy();
}

// A follower sees the leader's work only in the records that it applies.
int64_t BulkApplier::last_progress_ms(int64_t now_ms) {
  if (makes_progress()) return now_ms;
  if (!shard_.member || shard_.member->group().leads()) return 0;
  const uint64_t chunks = guard_.intents().staged_chunks();
  if (std::exchange(staged_chunks_, chunks) != chunks) progress_ms_ = now_ms;
  return progress_ms_;
}

bool BulkApplier::turn(int64_t now_ms) try {
  if (!may_write()) return false;
  std::erase_if(in_flight_, [this](uint64_t index) {
    return index <= shard_.member->applied() || index >= shard_.member->next_number();
  });
  if (shard_.member && in_flight_.size() >= max_chunks_in_flight(shard_.member->group())) return false;
  for (bool refilled = false; !round_.empty() || !std::exchange(refilled, true);) {
    if (round_.empty()) round_ = guard_.intents().staging_keys();
    if (round_.empty()) break;
    const std::string name = std::move(round_.back());
    round_.pop_back();
    if (advance(name, now_ms)) return true;
  }
  return false;
} catch (const lmdb_store::DamagedData&) {
  return false;
}

bool BulkApplier::advance(const std::string& name, int64_t now_ms) {
  OpenRecord record = records_.begin(Level::kStrong, now_ms, true);
  record.completes = true;
  evaluation_.rows().read_at_once(true);
  evaluation_.lookups().without_use();
  try {
    build_record(KeyRef(kBulkDatabase, evaluation_.keep(name)));
  } catch (const lmdb_store::DamagedData&) {
    evaluation_.note_damage(Damage::kInWrite);  // it waits for a repair, or for a DEL of the key
  }
  evaluation_.rows().read_at_once(false);
  evaluation_.lookups().take();
  if (!records_.commit_in_background(record)) return false;
  if (shard_.member) in_flight_.push_back(evaluation_.effects().record().dot.number);
  return true;
}

void BulkApplier::build_record(const KeyRef& staging) {
  const std::optional<BulkIntent> intent = BulkIntent::read(evaluation_, staging);
  if (!intent) {
    if (!evaluation_.locks().is_held(staging) && !guard_.is_in_transaction(staging)) evaluation_.keys().remove(staging);
    return;
  }
  const KeyRef target(intent->database, staging.name);
  if (!evaluation_.keys().exists(target)) return cancel(target);
  // Elements can need more space than their chunks did, and the rest of the reserve is for deleting.
  if (intent->action == BulkAction::kReplace && !has_room_for_copy()) return;
  // A concurrent weak write can leave the pending state decoded. That ends when it has been applied.
  if (evaluation_.keys().is_decoded(target) && !evaluation_.keys().is_applied(target)) return;
  move_chunks(staging, target, *intent);
}

// RecordCommitter::propose() adds the removal of the staging key.
void BulkApplier::cancel(const KeyRef& target) { evaluation_.effects().remove(target.database, target.name); }

void BulkApplier::move_chunks(const KeyRef& staging, const KeyRef& target, const BulkIntent& intent) {
  CHECK(!shard_.member || shard_.member->serves(), "bulk writes step 3: only the leader applies chunks");
  // Each record rewrites a key that has a type conflict, so such a key gets few large ones.
  const size_t wanted_bytes = evaluation_.keys().is_decoded(target) ? size_t{8} << 20 : 1;
  uint64_t left = evaluation_.collections().find(staging, ElementKind::kField).size - 1;
  std::vector<std::string_view> fields;
  std::vector<Element> elements;
  for (size_t bytes = 0; left > 0 && bytes < wanted_bytes; --left) {
    fields.push_back(evaluation_.keep(bulk_chunk_field(intent.chunks - left)));
    const std::optional<std::string_view> chunk = evaluation_.collections().element(staging, fields.back());
    if (!chunk || !decode_bulk_chunk(evaluation_.keep(*chunk), intent.action, intent.kind, elements)) {
      log_warning("shard " + std::to_string(shard_.id) + ": deleting a key whose bulk write was restored only in part");
      return cancel(target);
    }
    bytes += chunk->size();
  }
  std::vector<ElementEffect> changes;
  changes.reserve(elements.size());
  for (const Element& element : elements) changes.push_back(effect_of(target, element, intent));
  for (const ElementEffect& change : changes) evaluation_.effects().element(target.database, target.name, change);
  if (left > 0) {
    evaluation_.collections().remove(staging, ElementKind::kField, fields);
  } else {
    evaluation_.keys().remove(staging);
    guard_.note_released();
  }
}

// The effect that the commit record would have had: weak writes that it did not see survive.
ElementEffect BulkApplier::effect_of(const KeyRef& target, const Element& element, const BulkIntent& intent) {
  ElementEffect effect{.kind = intent.kind, .id = element.id};
  if (intent.action == BulkAction::kReplace || (intent.action == BulkAction::kChange && !element.value.empty())) {
    effect.value = element.value;
    effect.stamp = intent.timestamp;
    effect.deadline.at_ms = element.expire_at_ms;
  } else {
    effect.action = ElementEffect::Action::kRemove;
  }
  const bool only_puts = intent.action == BulkAction::kReplace;
  if (!only_puts && !evaluation_.dependencies().replicated()) return effect;
  // No version of a Raft log is newer than the lock, though a restore gives them other dots. It also turns weak
  // writes into such versions, so a put goes by their timestamps.
  for (const Version& version : evaluation_.view().versions(target, intent.kind, element.id)) {
    if ((version.dot.log.agreed() && (!only_puts || version.hlc < intent.timestamp)) ||
        intent.context.covers(version.dot)) {
      effect.over.push_back(version.dot);
    } else {
      effect.has_over = true;
    }
  }
  if (!effect.has_over) effect.over = {};
  return effect;
}

}  // namespace capstan
