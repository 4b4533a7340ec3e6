#include "server/eval/bulk_staging.h"

#include "base/check.h"
#include "lmdb-store/backend/size_estimate.h"

namespace capstan {
namespace {

// Limits of the buffer, and so of a staging record.
constexpr size_t kBulkBufferChunks = 16;
constexpr size_t kBulkBufferBytes = 512 << 10;

}  // namespace

void BulkStaging::push(std::string chunk) {
  buffered_bytes_ += buffer_.emplace_back(std::move(chunk)).size();
  ++pushed_;
}

bool BulkStaging::is_full() const { return buffer_.size() >= kBulkBufferChunks || buffered_bytes_ >= kBulkBufferBytes; }

std::string BulkStaging::pop() {
  std::string chunk = std::move(buffer_.front());
  buffer_.pop_front();
  buffered_bytes_ -= chunk.size();
  Decoder first(chunk);  // its id and value
  staged_bytes_ += lmdb_store::estimate_disk_bytes(chunk, first.bytes().size() + first.bytes().size());
  ++staged_;
  return chunk;
}

// LMDB needs adjacent pages for a long value, and deletions free scattered ones. A chunk of one page can reuse any.
bool BulkStaging::split_buffer() {
  constexpr size_t kPieceBytes = 3950;
  for (const std::string& chunk : std::exchange(buffer_, {""})) {
    std::vector<Element> elements;
    if (!decode_bulk_chunk(chunk, action_, kind_, elements)) return false;
    for (const Element& element : elements) {
      const size_t used = buffer_.back().size();
      if (used > 0 && used + element.id.size() + element.value.size() > kPieceBytes) buffer_.emplace_back();
      append_to_bulk_chunk(element, buffer_.back());
    }
  }
  return true;
}

Result<> BulkStaging::stage(Evaluation& evaluation, const lmdb_store::DiskSpace& disk) {
  using lmdb_store::DiskUse;
  const DiskUse use = action_ == BulkAction::kReplace ? DiskUse::kStagedCopy : DiskUse::kLargeWrite;
  most_room_ = std::max(most_room_, disk.room(use));
  if (staged_ > 0 && staged_bytes_ > most_room_)
    return Error{ErrorCode::kInvalid, "MISCONF the disk is too full for so many elements: change fewer at a time"};
  if (disk.free_bytes < disk.reserve_bytes && !buffer_.empty() && !split_buffer())
    return Error{ErrorCode::kInvalid, "ERR another shard sent a malformed result"};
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
  for (size_t bytes = 0; !buffer_.empty() && bytes < kBulkBufferBytes;) {
    const std::string chunk = pop();
    put(bulk_chunk_field(staged_ - 1), chunk);
    bytes += chunk.size();
  }
  return {};
}

bool BulkStaging::is_intact(Evaluation& evaluation) const {
  return staged_ == 0 || (evaluation.collections().find(key_, ElementKind::kField).size == staged_ + 1 &&
                          evaluation.collections().element(key_, kBulkOwnerField) == owner_);
}

void BulkStaging::add_intent(Effects& effects, const Clock& seen) const {
  CHECK(staged_ > 0 && buffer_.empty(), "bulk writes step 2: staging ends before the commit");
  const BulkIntent intent{action_, target_.database, kind_, staged_, effects.record().hlc, seen};
  const std::string_view name = effects.keep(name_);
  effects.element(kBulkDatabase, name,
                  {.kind = ElementKind::kField, .id = kBulkIntentField, .value = effects.keep(intent.encode())});
  effects.element(kBulkDatabase, name,
                  {.action = ElementEffect::Action::kRemove, .kind = ElementKind::kField, .id = kBulkOwnerField});
}

void BulkStaging::write(Evaluation& evaluation, std::span<const Element> elements, bool replaces) const {
  const KeyRef key(target_.database, evaluation.keep(name_));
  if (action_ == BulkAction::kReplace && replaces) {
    evaluation.collections().assign(key, kind_, elements);
  } else if (action_ == BulkAction::kReplace) {
    evaluation.collections().put(key, kind_, elements);
  } else if (action_ == BulkAction::kChange) {
    std::vector<ElementChange> changes;
    changes.reserve(elements.size());
    for (const Element& element : elements)
      changes.push_back({element.id, element.value.empty() ? std::nullopt : std::optional(element.value)});
    evaluation.collections().change(key, kind_, changes);
  } else {
    std::vector<std::string_view> ids;
    for (const Element& element : elements) ids.push_back(element.id);
    evaluation.collections().remove(key, kind_, ids);
  }
}

void BulkStaging::unstage(Evaluation& evaluation) {
  std::string_view chunk;
  if (buffer_.empty()) {
    chunk = evaluation.keep(evaluation.collections().element(key_, bulk_chunk_field(--staged_)).value_or(""));
  } else {
    chunk = evaluation.keep(buffer_.back());
    buffered_bytes_ -= chunk.size();
    buffer_.pop_back();
  }
  std::vector<Element> elements;
  if (chunk.empty() || !decode_bulk_chunk(chunk, action_, kind_, elements))
    throw lmdb_store::DamagedData("a staged chunk is lost");
  constexpr uint64_t kOverlayBytesPerElement = 400;
  evaluation.memory().details().overlay_bytes += chunk.size() + elements.size() * kOverlayBytesPerElement;
  write(evaluation, elements, false);
}

}  // namespace capstan
