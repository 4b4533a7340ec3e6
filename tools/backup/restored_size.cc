#include "tools/backup/restored_size.h"

#include <algorithm>
#include <array>

#include "base/hash.h"

namespace capstan::backup {
namespace {

// By ElementKind. Later kinds are stored like hashes.
constexpr std::array kRdbTypes = {rdb::Type::kString,    rdb::Type::kHash, rdb::Type::kSet,
                                  rdb::Type::kSortedSet, rdb::Type::kList, rdb::Type::kStream3};

}  // namespace

void RestoredSize::KeySize::apply(const Change& change) {
  constexpr uint64_t kSiblingBytes = 64;
  expire_at_ms = change.expire_at_ms;
  Decoder body(change.body);
  if (change.type == Change::Type::kSplice) {
    const uint64_t offset = body.varint();
    ElementSize& text = elements[hash64(std::string_view())];
    text.bytes = std::max<uint64_t>(text.bytes, offset + body.remaining());
    return;
  }
  if (change.type == Change::Type::kReplace) elements.clear();
  for (ElementImage element; element.decode(body);) {
    if (element.kind == ElementKind::kTtl) continue;
    if (element.siblings.empty()) {
      if (element.kind == kind) elements.erase(hash64(element.id));
      continue;
    }
    kind = element.kind;
    ElementSize size{element.id.size(), element.id.size()};
    for (const ElementImage::Value& value : element.siblings) {
      size.bytes += value.bytes.size() + (element.siblings.size() > 1 ? kSiblingBytes : 0);
      size.longest_part = std::max<uint64_t>(size.longest_part, value.bytes.size());
    }
    elements[hash64(element.id)] = size;
  }
}

void RestoredSize::add(SlotRange slots, std::string_view changes) {
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    if (change.is_note() || holds_code(change.database) || !change.affects(slots)) continue;
    Keys& keys = tracked_[change.database];
    if (change.type != Change::Type::kClear) {
      change_key(keys, change);
      continue;
    }
    absl::erase_if(keys, [&](const auto& key) {
      const bool cleared = slots.contains(slot_of(key.first));
      if (cleared) room_ += key.second.entries();
      return cleared;
    });
  }
}

// A key that does not fit is counted as it is now. Its later changes count as another key.
void RestoredSize::change_key(Keys& keys, const Change& change) {
  const auto found = keys.try_emplace(std::string(change.key)).first;
  KeySize& key = found->second;
  room_ += key.entries();
  key.apply(change);
  if (key.entries() > 0 && key.entries() <= room_) {
    room_ -= key.entries();
    return;
  }
  key.expire_at_ms = key.expire_at_ms == kNeverExpires ? kNeverExpires : INT64_MAX;  // a later change may extend it
  count(change.key, key);
  keys.erase(found);
}

void RestoredSize::count(std::string_view name, const KeySize& key) {
  const bool expires = key.expire_at_ms != kNeverExpires;
  if (key.elements.empty() || (expires && key.expire_at_ms < now_ms_)) return;
  for (const auto& [id, size] : key.elements) {
    key.kind == ElementKind::kString ? estimate_.add_string(size.bytes)
                                     : estimate_.add_element(size.bytes, size.longest_part);
  }
  estimate_.end_key(
      {.name = std::string(name),
       .type = key.kind < ElementKind::kTtl ? kRdbTypes.at(static_cast<size_t>(key.kind)) : rdb::Type::kHash,
       .expire_at_ms = expires ? std::optional(key.expire_at_ms) : std::nullopt});
}

tools::MemoryEstimate RestoredSize::finish() {
  for (const auto& [database, keys] : tracked_) {
    for (const auto& [name, key] : keys) count(name, key);
  }
  return std::move(estimate_);
}

}  // namespace capstan::backup
