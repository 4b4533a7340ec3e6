#include "server/json/elements.h"

#include <algorithm>
#include <bit>

#include "server/json/printer.h"

namespace capstan::json {
namespace {

void sort_members(std::vector<StoredMember>& members) {
  std::sort(members.begin(), members.end(), [](const StoredMember& a, const StoredMember& b) {
    return a.position != b.position ? a.position < b.position : a.name < b.name;
  });
}

}  // namespace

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

Result<Elements> elements_of(const Value& root) {
  Elements elements;
  Size total;
  const auto add = [&](std::string_view id, std::string value) { elements.emplace_back(id, std::move(value)); };
  const Object* const object = root.as<Object>();
  if (object == nullptr) {
    Result<std::string> text = print(root);
    if (!text) return text.error();
    add(kJsonRootId, std::move(*text));
    return elements;
  }
  if (object->size() > kMaxTopMembers) return invalid(kTooWide);
  elements.reserve(2 * object->size() + 2);
  add(kJsonRootId, std::string(kObjectRoot));
  uint64_t position = 0;
  for (const Member& member : *object) {
    Result<std::string> text = print(member.value);
    if (!text || !total.add({0, member.name.size() + text->size()})) return invalid(kTooLarge);
    add(member.name, std::move(*text));
    add(order_id(member.name), encode_position(position++));
  }
  add(kJsonNextId, encode_position(position));
  return elements;
}

std::vector<StoredMember> ordered_members(const Elements& elements) {
  std::vector<StoredMember> members;
  for (const auto& [id, value] : elements) {
    if (!id.starts_with(kJsonInternalByte)) members.push_back({id, value});
  }
  sort_members(members);  // by name, because none has a position yet
  for (const auto& [id, value] : elements) {
    if (!id.starts_with(kJsonOrderPrefix)) continue;
    const std::string_view name = std::string_view(id).substr(kJsonOrderPrefix.size());
    const auto found = std::partition_point(members.begin(), members.end(),
                                            [name](const StoredMember& member) { return member.name < name; });
    if (found != members.end() && found->name == name) found->position = decode_position(value);
  }
  sort_members(members);
  return members;
}

}  // namespace capstan::json
