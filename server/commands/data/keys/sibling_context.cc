#include "server/commands/data/keys/sibling_context.h"

#include <algorithm>

#include "base/digits.h"
#include "base/hash.h"
#include "quorum/model/contribution_folding.h"

namespace capstan {
namespace {

constexpr size_t kMaxContextText = size_t{64} << 10;

uint32_t context_checksum(std::string_view bytes, std::string_view key, std::string_view field) {
  return static_cast<uint32_t>(mix64(mix64(hash64(bytes), hash64(key)), hash64(field)));
}

Clock clock_of_version(const Version& version) {
  Clock clock{version.dot};
  for (const Amendment& amendment : version.amendments) {
    // Folded contributions precede the amendment that folded them.
    if (amendment.log != kFoldedLog) clock.merge(Clock{Dot{amendment.log, amendment.last}});
  }
  return clock;
}

}  // namespace

void SiblingContext::add(const Versions& versions) {
  for (const Version& version : versions) clock.merge(clock_of_version(version));
}

bool SiblingContext::covers(const Version& version) const { return clock.covers(clock_of_version(version)); }

std::string SiblingContext::encode(std::string_view key, std::string_view field) const {
  std::string bytes;
  Encoder out(bytes);
  out.u8(static_cast<uint8_t>(kind));
  clock.encode(out);
  if (table_epoch != SlotTable::kFirstEpoch) out.varint(table_epoch);
  out.u32(context_checksum(bytes, key, field));
  return to_hex(bytes);
}

std::optional<SiblingContext> SiblingContext::decode(std::string_view text, std::string_view key,
                                                     std::string_view field) {
  if (text.size() > kMaxContextText) return std::nullopt;
  const std::optional<std::string> bytes = from_hex(text);
  if (!bytes) return std::nullopt;
  Decoder in(*bytes);
  SiblingContext context;
  context.kind = static_cast<ElementKind>(in.u8());
  context.clock = Clock::decode(in);
  if (in.remaining() > sizeof(uint32_t)) context.table_epoch = in.varint();
  if (!in.ok() || !holds_numbers(context.kind) || context.encode(key, field) != text) return std::nullopt;
  return context;
}

}  // namespace capstan
