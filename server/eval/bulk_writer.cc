#include "server/eval/bulk_writer.h"

#include "base/check.h"
#include "quorum/model/position.h"

namespace capstan {
namespace {

constexpr size_t kBulkChunkBytes = 128 << 10;
// Limits of the buffer, and so of a staging record.
constexpr size_t kBulkBufferChunks = 16;
constexpr size_t kBulkBufferBytes = 512 << 10;
// A result of at most this many chunks becomes one ordinary record.
constexpr size_t kUnstagedChunks = 4;

}  // namespace

bool BulkWriter::is_available(Evaluation& evaluation, BulkAction action) {
  const lmdb_store::Keyspace& keyspace = evaluation.keyspace();
  if (action == BulkAction::kChange && feeds_released_link(keyspace)) return false;
  const ProtocolVersion needed = action == BulkAction::kChange ? first_version(Capability::kStreamIndexes)
                                                               : first_version(Capability::kBulkWrites);
  return evaluation.log().agreed() && evaluation.protocol_version() >= needed && !keyspace.damage().damaged();
}

BulkWriter::BulkWriter(const KeyRef& key, ElementKind kind, BulkAction action, uint64_t chunk_elements)
    : name_(key.name),
      key_(key.database, name_),
      staging_(kBulkDatabase, name_),
      kind_(kind),
      action_(action),
      chunk_elements_(chunk_elements),
      room_in_chunk_(chunk_elements) {}

bool BulkWriter::claim(Evaluation& evaluation) {
  wants_staging_ = false;
  evaluation.keyspace().rows().find(staging_.database, staging_.name, staging_.hash, true);  // makes the row resident
  if (BulkIntent::read(evaluation, staging_)) throw KeyBusy();
  if (!claim_) claim_ = evaluation.locks().try_lock(staging_, LockMode::kExclusive, true);
  return claim_ != nullptr;
}

bool BulkWriter::is_intact(Evaluation& evaluation) const {
  return staged_ == 0 || (evaluation.collections().find(staging_, ElementKind::kField).size == staged_ + 1 &&
                          evaluation.collections().element(staging_, kBulkOwnerField) == owner_);
}

void BulkWriter::add(Element element) {
  // The source's positions may belong to a writer log that is pushing to this key.
  if (kind_ == ElementKind::kPosition && action_ == BulkAction::kReplace) {
    position_ = position_.empty() ? first_position() : position_after(position_);
    element.id = position_;
  }
  kind_ == ElementKind::kField&& action_ == BulkAction::kReplace ? hold_if_longest_lived(element) : append(element);
  ++elements_;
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
  if (room_in_chunk_ == 0) {
    buffer_.emplace_back();
    room_in_chunk_ = chunk_elements_;
  }
  std::string& chunk = buffer_.empty() ? first_chunk_ : buffer_.back();
  const size_t before = chunk.size();
  append_to_bulk_chunk(element, chunk);
  if (!buffer_.empty()) buffered_bytes_ += chunk.size() - before;
  room_in_chunk_ = chunk.size() < kBulkChunkBytes ? room_in_chunk_ - 1 : 0;
}

bool BulkWriter::is_full() const { return buffer_.size() >= kBulkBufferChunks || buffered_bytes_ >= kBulkBufferBytes; }

void BulkWriter::stage(Evaluation& evaluation) {
  CHECK(claim_ != nullptr, "bulk writes step 1: a command owns its staging key");
  wants_staging_ = false;
  Effects& effects = evaluation.effects();
  const std::string_view name = effects.keep(name_);
  const auto put = [&](std::string_view field, std::string_view value) {
    effects.element(kBulkDatabase, name,
                    {.kind = ElementKind::kField, .id = effects.keep(field), .value = effects.keep(value)});
  };
  if (staged_ == 0) {
    effects.remove(kBulkDatabase, name);  // of an abandoned write
    Encoder owner(owner_);
    owner.u64(effects.record().dot.number);
    owner.u64(effects.record().hlc.value);
    put(kBulkOwnerField, owner_);
  }
  size_t bytes = 0;
  for (; !buffer_.empty() && bytes < kBulkBufferBytes; buffer_.pop_front()) {
    put(bulk_chunk_field(staged_++), buffer_.front());
    bytes += buffer_.front().size();
  }
  buffered_bytes_ -= bytes;
  if (buffer_.empty()) room_in_chunk_ = 0;
}

// LockGate looks for a pending intent only where a staging key has been applied.
bool BulkWriter::prepare_commit(Evaluation& evaluation) {
  if (staged_ == 0 && buffer_.size() < kUnstagedChunks && !is_full()) return true;
  if (buffer_.empty()) return evaluation.keys().is_applied(staging_);
  request_staging(evaluation);
  return false;
}

void BulkWriter::commit(Evaluation& evaluation) {
  CHECK(staged_ == 0 || buffer_.empty(), "bulk writes step 2: staging ends before the commit");
  const KeyRef key(key_.database, evaluation.keep(name_));
  std::vector<Element> first;
  if (const auto& held = longest_lived_)
    first.push_back({evaluation.keep(held->id), evaluation.keep(held->value), held->expire_at_ms});
  buffer_.push_front(std::move(first_chunk_));
  for (const std::string& chunk : buffer_) CHECK(decode_bulk_chunk(evaluation.keep(chunk), action_, kind_, first));
  if (action_ == BulkAction::kReplace) {
    evaluation.collections().assign(key, kind_, first);
  } else if (action_ == BulkAction::kChange) {
    std::vector<ElementChange> changes;
    changes.reserve(first.size());
    for (const Element& element : first)
      changes.push_back({element.id, element.value.empty() ? std::nullopt : std::optional(element.value)});
    evaluation.collections().change(key, kind_, changes);
  } else {
    std::vector<std::string_view> ids;
    for (const Element& element : first) ids.push_back(element.id);
    evaluation.collections().remove(key, kind_, ids);
  }
  if (staged_ == 0) return;
  // By now the context covers every version of the key.
  const Record& record = evaluation.effects().record();
  const BulkIntent intent{action_, key.database, kind_, staged_, record.hlc, record.context};
  evaluation.collections().replace(KeyRef(kBulkDatabase, key.name), ElementKind::kField, kBulkOwnerField,
                                   {kBulkIntentField, evaluation.keep(intent.encode())});
}

}  // namespace capstan
