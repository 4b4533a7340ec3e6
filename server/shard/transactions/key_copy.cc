// A copy is empty for a missing key. Otherwise it is: u8 kind, u64 expiry time, and the elements as in a
// bulk write's chunk.
#include "server/shard/transactions/key_copy.h"

#include <absl/cleanup/cleanup.h>

#include <set>
#include <vector>

#include "server/eval/bulk_format.h"

namespace capstan {
namespace {

std::string begin_copy(ElementKind kind, int64_t expire_at_ms) {
  std::string copy;
  Encoder out(copy);
  out.u8(static_cast<uint8_t>(kind));
  out.u64(static_cast<uint64_t>(expire_at_ms));
  return copy;
}

}  // namespace

std::optional<std::string> copy_whole_key(Evaluation& evaluation, const KeyRef& key, size_t max_bytes) {
  const std::optional<ElementKind> kind = evaluation.keys().kind(key);
  if (!kind) return std::string();
  std::string copy = begin_copy(*kind, evaluation.keys().expire_at_ms(key));
  if (*kind == ElementKind::kString) {
    uint64_t length = 0;
    evaluation.strings().size(key, length);
    if (length > kMaxCopiedBytes) return std::nullopt;
    const StringRead read = evaluation.strings().get(key);
    append_to_bulk_chunk({{}, read.value}, copy);
    evaluation.strings().release(read);
    return copy;
  }
  const uint64_t overhead = evaluation.collections().find(key, *kind).size * kCopiedElementBytes;
  const auto fits = [&] { return overhead + copy.size() <= max_bytes; };
  if (!fits()) return std::nullopt;
  const auto add = [&](const Element& element) {
    if (!evaluation.collections().is_expired(element)) append_to_bulk_chunk(element, copy);
    return fits();
  };
  EvaluatedDocument document = evaluation.document(key);
  const uint64_t edits = document.edit_count();
  if (edits > 0) document.for_each_copied_edit(0, edits, add);
  evaluation.collections().walk(key, edits, false, add);
  return fits() ? std::optional(std::move(copy)) : std::nullopt;
}

// The ranks of a hash or set change when a pending record is applied, so those go by their hashes.
std::string copy_key_piece(Evaluation& evaluation, const KeyRef& key, uint64_t count, uint64_t& cursor) {
  constexpr uint64_t kElementsPerScan = 16;
  constexpr uint64_t kFirstEditCursor = uint64_t{1} << 62;  // the edits of a JSON document follow by rank
  const ElementKind kind = evaluation.keys().kind(key).value_or(ElementKind::kString);
  std::string copy = begin_copy(kind, kNeverExpires);
  if (kind == ElementKind::kString) return copy;
  uint64_t added = 0;
  const auto has_room = [&] { return added < count && copy.size() < 2 * kBulkChunkBytes; };
  const auto add = [&](const Element& element) {
    append_to_bulk_chunk(element, copy);
    ++added;
    return has_room();
  };
  CollectionOperations& collections = evaluation.collections();
  if (ordered_by_id(kind)) {
    collections.walk(key, cursor, false, add);
    cursor = cursor + added < collections.find(key, kind).size ? cursor + added : 0;
    return copy;
  }
  if (cursor < kFirstEditCursor) {
    do {
      cursor = collections.scan(key, cursor, kElementsPerScan, [&](const Element& element) { add(element); });
    } while (cursor != 0 && has_room());
    if (cursor != 0 || kind != ElementKind::kJson) return copy;
    cursor = kFirstEditCursor;
  }
  EvaluatedDocument document = evaluation.document(key);
  const uint64_t edits = document.edit_count();
  const uint64_t next = document.for_each_copied_edit(cursor - kFirstEditCursor, edits, add);
  cursor = next < edits ? kFirstEditCursor + next : 0;
  return copy;
}

std::string copy_key_sample(Evaluation& evaluation, const KeyRef& key, std::string_view id) {
  const std::optional<ElementKind> kind = evaluation.keys().kind(key);
  if (!kind) return {};
  // Only lists and sets move elements. An empty string stands for any other type, whose siblings a read would decide.
  const bool has_elements = *kind == ElementKind::kPosition || *kind == ElementKind::kMember;
  std::string copy = begin_copy(has_elements ? *kind : ElementKind::kString, kNeverExpires);
  if (!has_elements) {
    append_to_bulk_chunk({}, copy);
    return copy;
  }
  CollectionOperations& collections = evaluation.collections();
  std::set<std::string> added;
  const auto add = [&](const Element& element) {
    if (added.emplace(element.id).second) append_to_bulk_chunk({element.id, element.value}, copy);
  };
  const uint64_t size = collections.find(key, *kind).size;
  add(collections.at(key, 0));
  add(collections.at(key, size - 1));
  if (*kind == ElementKind::kMember && collections.element(key, id)) add({id, {}});
  return copy;
}

std::optional<DecodedCopy> DecodedCopy::of(std::string_view copy) {
  Decoder in(copy);
  DecodedCopy decoded{static_cast<ElementKind>(in.u8()), static_cast<int64_t>(in.u64())};
  const bool valid = in.ok() && is_data_type(decoded.kind) &&
                     decode_bulk_chunk(in.rest(), BulkAction::kReplace, decoded.kind, decoded.elements);
  return valid ? std::optional(std::move(decoded)) : std::nullopt;
}

bool install_key_copy(Evaluation& evaluation, const KeyRef& key, std::string_view copy) {
  if (copy.empty()) return true;
  const std::optional<DecodedCopy> decoded = DecodedCopy::of(copy);
  if (!decoded || decoded->elements.empty()) return false;
  const auto& [kind, expire_at_ms, elements] = *decoded;
  const absl::Cleanup restore = [&evaluation, classes = evaluation.notifier().classes()] {
    evaluation.notifier().set_classes(classes);
  };
  evaluation.notifier().set_classes(0);
  if (kind == ElementKind::kString) {
    evaluation.strings().set(key, elements[0].value);
  } else {
    evaluation.collections().assign(key, kind, elements);
  }
  if (expire_at_ms != kNeverExpires) evaluation.keys().set_expiry(key, expire_at_ms);
  return true;
}

}  // namespace capstan
