#include "server/commands/data/keys/sibling_context.h"

#include <algorithm>

#include "base/hash.h"
#include "quorum/model/contribution_folding.h"

namespace capstan {
namespace {

constexpr std::string_view kContextDigits = "0123456789abcdef";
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
  std::string text;
  for (const char byte : bytes) {
    text += kContextDigits[static_cast<uint8_t>(byte) >> 4];
    text += kContextDigits[static_cast<uint8_t>(byte) & 0xf];
  }
  return text;
}

std::optional<SiblingContext> SiblingContext::decode(std::string_view text, std::string_view key,
                                                     std::string_view field) {
  if (text.size() > kMaxContextText || text.find_first_not_of(kContextDigits) != std::string_view::npos)
    return std::nullopt;
  std::string bytes;
  for (size_t i = 0; i + 1 < text.size(); i += 2) {
    bytes += static_cast<char>(kContextDigits.find(text[i]) << 4 | kContextDigits.find(text[i + 1]));
  }
  Decoder in(bytes);
  SiblingContext context;
  context.kind = static_cast<ElementKind>(in.u8());
  context.clock = Clock::decode(in);
  if (in.remaining() > sizeof(uint32_t)) context.table_epoch = in.varint();
  if (!in.ok() || !holds_numbers(context.kind) || context.encode(key, field) != text) return std::nullopt;
  return context;
}

}  // namespace capstan
