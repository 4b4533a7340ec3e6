#include "server/eval/bulk_format.h"

#include "quorum/model/element_value.h"

namespace capstan {

std::string BulkIntent::encode() const {
  std::string bytes;
  Encoder out(bytes);
  out.u8(static_cast<uint8_t>(action));
  out.u8(database);
  out.u8(static_cast<uint8_t>(kind));
  out.varint(chunks);
  out.u64(timestamp.value);
  context.encode(out);
  return bytes;
}

std::optional<BulkIntent> BulkIntent::decode(std::string_view bytes) {
  Decoder in(bytes);
  BulkIntent intent;
  intent.action = static_cast<BulkAction>(in.u8());
  intent.database = in.u8();
  intent.kind = static_cast<ElementKind>(in.u8());
  intent.chunks = in.varint();
  intent.timestamp = Hlc{in.u64()};
  intent.context = Clock::decode(in);
  const bool valid = in.done() && intent.action <= BulkAction::kChange && intent.database < kUserDatabases &&
                     lmdb_store::is_collection(intent.kind) &&
                     (intent.action != BulkAction::kChange || intent.kind == ElementKind::kEntry);
  return valid ? std::optional(std::move(intent)) : std::nullopt;
}

std::optional<BulkIntent> BulkIntent::read(Evaluation& evaluation, const KeyRef& staging) {
  if (evaluation.collections().find(staging, ElementKind::kField).lookup != Lookup::kFound) return std::nullopt;
  const std::optional<std::string_view> bytes = evaluation.collections().element(staging, kBulkIntentField);
  return bytes ? decode(*bytes) : std::nullopt;
}

void append_to_bulk_chunk(const Element& element, std::string& chunk) {
  Encoder out(chunk);
  out.bytes(element.id);
  out.bytes(element.value);
  if (element.expire_at_ms == kNeverExpires) return;
  // No id occurs twice otherwise.
  out.bytes(element.id);
  out.varint(sizeof element.expire_at_ms);
  out.u64(static_cast<uint64_t>(element.expire_at_ms));
}

bool decode_bulk_chunk(std::string_view chunk, BulkAction action, ElementKind kind, std::vector<Element>& out) {
  Decoder in(chunk);
  while (in.remaining() > 0) {
    const Element element{in.bytes(), in.bytes()};
    const std::string_view id = element.id;
    if (kind == ElementKind::kField && !out.empty() && out.back().id == id) {
      if (!is_value_of(ElementKind::kTtl, element.value) || time_in(element.value) < 0) return false;
      out.back().expire_at_ms = time_in(element.value);
      continue;
    }
    if (!is_valid_id(kind, id)) return false;
    if (action == BulkAction::kReplace && !is_value_of(kind, element.value)) return false;
    out.push_back(element);
  }
  return in.done();
}

}  // namespace capstan
