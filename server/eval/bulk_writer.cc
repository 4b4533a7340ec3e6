#include "server/eval/bulk_writer.h"

#include "base/check.h"
#include "quorum/model/position.h"

namespace capstan {
namespace {

// A result of at most this many chunks becomes one ordinary record.
constexpr size_t kUnstagedChunks = 4;

}  // namespace

bool BulkWriter::is_available(Evaluation& evaluation, BulkAction action) {
  if (action == BulkAction::kChange && !evaluation.log().agreed()) return false;
  return !evaluation.keyspace().damage().damaged();
}

BulkWriter::BulkWriter(LogId log, const KeyRef& key, ElementKind kind, BulkAction action, uint64_t chunk_elements)
    : log_(log),
      kind_(kind),
      action_(action),
      chunk_elements_(chunk_elements),
      staging_(std::make_unique<BulkStaging>(key, kind, action)),
      room_in_chunk_(chunk_elements) {}

bool BulkWriter::claim(Evaluation& evaluation) {
  wants_staging_ = false;
  if (!stages_itself(evaluation)) return true;
  const KeyRef& key = staging_->key();
  evaluation.keyspace().rows().find(key.database, key.name, key.hash, true);  // makes the row resident
  if (BulkIntent::read(evaluation, key) || evaluation.locks().owner_excludes(key, LockMode::kShared)) throw KeyBusy();
  if (!claim_) claim_ = evaluation.locks().try_lock(key, LockMode::kExclusive, true);
  return claim_ != nullptr;
}

bool BulkWriter::is_intact(Evaluation& evaluation) const {
  return evaluation.log() == log_ && (!stages_itself(evaluation) || staging_->is_intact(evaluation));
}

void BulkWriter::add(Element element) {
  // The source's positions may belong to a writer log that is pushing to this key.
  if (kind_ == ElementKind::kPosition && action_ == BulkAction::kReplace) {
    position_ = position_of(log_, position_.empty() ? first_position() : position_after(position_));
    element.id = position_;
  }
  kind_ == ElementKind::kField&& action_ == BulkAction::kReplace ? hold_if_longest_lived(element) : append(element);
  ++elements_;
}

uint64_t BulkWriter::buffered_bytes() const {
  const uint64_t held = longest_lived_ ? longest_lived_->id.size() + longest_lived_->value.size() : 0;
  const uint64_t packed = packed_.size() + packed_count_ * MemoryMeter::kBytesPerPackedElement;
  return first_chunk_.size() + chunk_.size() + packed + held + (staging_ ? staging_->buffered_bytes() : 0);
}

void BulkWriter::hold_if_longest_lived(const Element& field) {
  const auto lifetime = [](int64_t expire_at_ms) { return expire_at_ms == kNeverExpires ? INT64_MAX : expire_at_ms; };
  if (longest_lived_) {
    if (lifetime(field.expire_at_ms) <= lifetime(longest_lived_->expire_at_ms)) return append(field);
    append({longest_lived_->id, longest_lived_->value, longest_lived_->expire_at_ms});
  }
  longest_lived_ = {std::string(field.id), std::string(field.value), field.expire_at_ms};
}

void BulkWriter::append(const Element& element) {
  if (log_.agreed() || first_chunk_.empty()) {
    append_to_bulk_chunk(element, chunk_);
    if (--room_in_chunk_ == 0 || chunk_.size() >= kBulkChunkBytes) end_chunk();
  } else if (element.expire_at_ms != kNeverExpires || kind_ == ElementKind::kEntry) {
    append_to_bulk_chunk(element, first_chunk_);
  } else {
    const auto action = action_ == BulkAction::kRemove ? ElementEffect::Action::kRemove : ElementEffect::Action::kPut;
    PackedElements::append({.action = action, .kind = kind_, .id = element.id, .value = element.value}, packed_);
    ++packed_count_;
  }
}

void BulkWriter::end_chunk() {
  room_in_chunk_ = chunk_elements_;
  if (first_chunk_.empty()) first_chunk_.swap(chunk_);
  if (!chunk_.empty()) staging_->push(std::exchange(chunk_, {}));
}

bool BulkWriter::is_small() const {
  return staging_->staged() == 0 && staging_->buffered() < kUnstagedChunks && !is_full();
}

// LockGate looks for a pending intent only where a staging key has been applied.
bool BulkWriter::prepare_commit(Evaluation& evaluation) {
  end_chunk();
  if (is_small() || !stages_itself(evaluation)) return true;
  if (staging_->buffered() == 0) return evaluation.keys().is_applied(staging_->key());
  request_staging(evaluation);
  return false;
}

void BulkWriter::commit(Evaluation& evaluation) {
  const bool is_whole = is_small();
  std::vector<Element> first;
  if (const std::optional<HeldField> held = std::exchange(longest_lived_, std::nullopt))
    first.push_back({evaluation.keep(held->id), evaluation.keep(held->value), held->expire_at_ms});
  while (is_whole && staging_->buffered() > 0) first_chunk_ += staging_->pop();
  CHECK(decode_bulk_chunk(evaluation.keep(std::exchange(first_chunk_, {})), action_, kind_, first));
  staging_->write(evaluation, first, true);
  if (evaluation.conflicts().refused()) return;
  Effects& effects = evaluation.effects();
  const KeyRef& target = staging_->target();
  if (packed_count_ != 0) {
    const std::string packed = std::exchange(packed_, {});
    evaluation.memory().charge_write(packed.size() + packed_count_ * MemoryMeter::kBytesPerPackedElement, 1);
    effects.add_packed(target.database, target.name, {effects.keep(packed), std::exchange(packed_count_, 0)});
  }
  if (is_whole) return;
  if (evaluation.branch() != nullptr) return evaluation.branch()->adopt(std::move(staging_));
  CHECK(claim_ != nullptr, "bulk writes step 1: a command owns its staging key");
  staging_->add_intent(effects, effects.record().context);  // by now the context covers every version of the key
}

}  // namespace capstan
