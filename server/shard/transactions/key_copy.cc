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

std::optional<std::string> copy_whole_key(Evaluation& evaluation, const KeyRef& key) {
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
  const auto fits = [&] { return overhead + copy.size() <= kMaxCopiedBytes; };
  evaluation.collections().walk(key, 0, false, [&](const Element& element) {
    if (!evaluation.collections().is_expired(element)) append_to_bulk_chunk(element, copy);
    return fits();
  });
  return fits() ? std::optional(std::move(copy)) : std::nullopt;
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

bool install_key_copy(Evaluation& evaluation, const KeyRef& key, std::string_view copy) {
  if (copy.empty()) return true;
  Decoder in(copy);
  const auto kind = static_cast<ElementKind>(in.u8());
  const auto expire_at_ms = static_cast<int64_t>(in.u64());
  if (!is_data_type(kind)) return false;
  std::vector<Element> elements;
  if (!in.ok() || !decode_bulk_chunk(in.rest(), BulkAction::kReplace, kind, elements) || elements.empty()) return false;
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
