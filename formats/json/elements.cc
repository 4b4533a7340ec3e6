#include "formats/json/elements.h"

#include <bit>

#include "base/bytes.h"
#include "formats/json/limits.h"

namespace capstan::json {

std::string order_id(std::string_view name) { return std::string(kJsonOrderPrefix).append(name); }

std::string encode_position(uint64_t position) {
  const auto size = static_cast<int>((std::bit_width(position) + 7) / 8);
  std::string bytes{kJsonInternalByte, static_cast<char>(size)};
  for (int i = size - 1; i >= 0; --i) bytes.push_back(static_cast<char>(position >> (8 * i)));
  return bytes;
}

uint64_t decode_position(std::string_view bytes) {
  uint64_t position = 0;
  for (size_t i = 2; i < bytes.size(); ++i) position = position << 8 | static_cast<unsigned char>(bytes[i]);
  return position;
}

void append_step(std::string& address, Tag tag, std::string_view name_or_slot) {
  Encoder(address += static_cast<char>(tag)).bytes(name_or_slot);
}

std::string address_of_element(std::string_view id) {
  std::string address(kJsonEditPrefix);
  if (id != kJsonRootId) append_step(address, kMemberTag, id);
  return address;
}

std::string_view element_of_edit(std::string_view id) {
  Decoder in(id.substr(kJsonEditPrefix.size()));
  return in.u8() == kMemberTag ? in.bytes() : kJsonRootId;
}

bool is_layout_edit(std::string_view id) {
  for (Decoder in(id.substr(kJsonEditPrefix.size()));;) {
    const auto tag = static_cast<char>(in.u8());
    if (tag != kMemberTag && tag != kItemTag) return tag == kAddedItemTag || tag == kRemovedItemTag;
    in.bytes();
    if (tag == kItemTag) in.u32();
    if (!in.ok()) return false;
  }
}

std::string slot_at(uint32_t index) {
  std::string slot;
  Encoder(slot).u32(std::byteswap<uint32_t>(index));
  return slot;
}

uint32_t index_in_slot(std::string_view slot) { return std::byteswap(Decoder(slot).u32()); }

std::string encode_cut(TextRange kept) { return std::string(kCutPrefix) + slot_at(kept.first) + slot_at(kept.end); }

TextRange apply_cut(TextRange range, std::string_view id) {
  const std::string_view bounds = id.substr(id.size() - 2 * kSlotIndexBytes);
  const uint32_t first = range.clamp(index_in_slot(bounds));
  const uint32_t end = range.clamp(index_in_slot(bounds.substr(kSlotIndexBytes)));
  return first < end ? TextRange{first, end} : TextRange{};
}

std::string Override::encode() const {
  std::string bytes(text.empty() ? "-" : text);
  Encoder out(bytes);
  out.u32(replaced);
  out.u64(position);
  return bytes;
}

Override Override::decode(std::string_view bytes) {
  constexpr size_t kTrailerBytes = sizeof replaced + sizeof position;
  if (bytes.size() <= kTrailerBytes) reject(kDamagedText);
  Decoder in(bytes);
  return {in.raw(bytes.size() - kTrailerBytes), in.u32(), in.u64()};
}

}  // namespace capstan::json
