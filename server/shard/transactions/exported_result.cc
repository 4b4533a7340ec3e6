#include "server/shard/transactions/exported_result.h"

#include <algorithm>

#include "server/shard/transactions/key_copy.h"

namespace capstan {
namespace {

constexpr std::string_view kExportedEvents[] = {"",
                                                "del",
                                                "rename_to",
                                                "copy_to",
                                                "sunionstore",
                                                "sinterstore",
                                                "sdiffstore",
                                                "zunionstore",
                                                "zinterstore",
                                                "zdiffstore",
                                                "zrangestore",
                                                "sortstore",
                                                "georadiusstore",
                                                "geosearchstore"};

}  // namespace

void ExportedResult::take_chunks(BulkStaging& staging) {
  kind = staging.kind();
  first_chunk = staging.staged();
  while (staging.buffered() > 0) chunks.push_back(staging.pop());
}

bool ExportedResult::store(Evaluation& evaluation, const KeyRef& key) const {
  Notifier& notifier = evaluation.notifier();
  // exists() throws for a damaged key, which COPY without REPLACE must not overwrite.
  const bool existed = evaluation.keys().exists(key) && evaluation.keys().remove(key);
  if (copy.empty()) {
    if (existed) notifier.notify(EventClass::kGeneric, "del", key);
    return true;
  }
  if (!install_key_copy(evaluation, key, evaluation.keep(copy))) return false;
  // Redis reports a copy as a new key even if it replaces one.
  const bool is_copy = event.ends_with("_to");
  if (!existed || is_copy) notifier.notify(EventClass::kNewKey, "new", key);
  notifier.notify(is_copy ? EventClass::kGeneric : event_class(evaluation.view().load(key).kind), event, key);
  return true;
}

std::string ExportedResult::encode() const {
  std::string bytes = "+";
  Encoder out(bytes);
  out.u8(static_cast<uint8_t>(kind));
  out.varint(first_chunk);
  out.bytes(reply);
  out.bytes(copy);
  out.bytes(event);
  for (const std::string& chunk : chunks) out.bytes(chunk);
  return bytes;
}

std::optional<ExportedResult> ExportedResult::decode(std::string_view bytes) {
  Decoder in(bytes);
  if (in.u8() != '+') return std::nullopt;
  ExportedResult result{.kind = static_cast<ElementKind>(in.u8()),
                        .first_chunk = in.varint(),
                        .reply = std::string(in.bytes()),
                        .copy = std::string(in.bytes())};
  const auto* const literal = std::ranges::find(kExportedEvents, in.bytes());
  if (literal == std::end(kExportedEvents) || !is_data_type(result.kind)) return std::nullopt;
  result.event = *literal;
  while (in.remaining() > 0) result.chunks.emplace_back(in.bytes());
  return in.ok() ? std::optional(std::move(result)) : std::nullopt;
}

}  // namespace capstan
