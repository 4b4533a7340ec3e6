#include "simulation/machines/shard_keys.h"

#include "base/hash.h"
#include "server/table/key_positions.h"

namespace capstan {
namespace {

std::string hash_tag_of_slot(Slot slot) {
  uint32_t number = 0;
  while (slot_of(std::to_string(number)) != slot) ++number;
  return '{' + std::to_string(number) + '}';
}

}  // namespace

ShardKeys::ShardKeys(SlotRange slots) : first_slot_(slots.first), last_slot_(slots.last()) {
  if (first_slot_ != 0 || last_slot_ != kSlots - 1)
    boundary_tags_ = {hash_tag_of_slot(first_slot_), hash_tag_of_slot(last_slot_)};
}

bool ShardKeys::owns(std::string_view key) const {
  const Slot slot = slot_of(key);
  return first_slot_ <= slot && slot <= last_slot_;
}

std::string ShardKeys::key(std::string_view name) const {
  if (boundary_tags_[0].empty()) return std::string(name);
  const uint64_t choice = hash64(name) % 3;
  if (choice < boundary_tags_.size()) return boundary_tags_[choice] + std::string(name);
  for (uint32_t number = 0;; ++number) {
    std::string candidate = std::to_string(number).append(":").append(name);
    if (owns(candidate)) return candidate;
  }
}

CommandWords ShardKeys::localize(const CommandWords& words) const {
  CommandWords result = words;
  const std::vector<std::string_view> views(words.begin(), words.end());
  for_each_key(*find_command(words[0]), views, [&](size_t index) { result[index] = key(words[index]); });
  return result;
}

}  // namespace capstan
