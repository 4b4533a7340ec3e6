// Counts the keys and elements that a command may write, for request_cost(). Pure.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <string_view>
#include <utility>

#include "base/hash.h"
#include "server/process/request_cost.h"
#include "server/table/command.h"
#include "server/table/key_positions.h"

namespace capstan {

// Some of the keys that a transaction has written so far. A key that it has forgotten counts as a new one.
class RecentKeys {
 public:
  // Returns whether the key was known.
  bool add(std::string_view key) {
    const uint64_t hash = hash64(key);
    const auto tag = static_cast<uint32_t>(hash >> 32) | 1;
    return std::exchange(tags_[hash % tags_.size()], tag) == tag;
  }

 private:
  std::array<uint32_t, 256> tags_{};
};

// `others`: the number of arguments besides the command's name and its keys.
inline uint64_t count_written_elements(const CommandSpec& spec, uint64_t others, bool is_new_key) {
  constexpr uint64_t kElementsOfNewStream = 6;
  const bool adds = (spec.flags & kDenyOom) != 0;
  switch (spec.elements) {
    case ElementKind::kString:
      return 0;
    case ElementKind::kField:
    case ElementKind::kScore:
      return adds ? (others + 1) / 2 : others;
    case ElementKind::kEntry:  // all fields of an entry are one element
      return !adds ? others : is_new_key ? kElementsOfNewStream : 1;
    default:
      return others;
  }
}

// `earlier` has the keys of the transaction's earlier commands, and is nullptr for a command alone. The caller sets
// may_span_shards. Precondition: the arity is right.
inline RequestSize size_of_command(const CommandSpec& spec, std::span<const std::string_view> words,
                                   RecentKeys* earlier = nullptr) {
  constexpr uint64_t kMaxFewElements = 16;
  RequestSize size{.arguments = words.size()};
  for (const std::string_view word : words) size.bytes += word.size();
  if ((spec.flags & kWrite) == 0) return size;
  uint64_t others = words.size() - 1;
  for_each_key(spec, words, [&](size_t i) {
    others -= others > 0 ? 1 : 0;
    size.keys += earlier != nullptr && earlier->add(words[i]) ? 0 : 1;
  });
  const uint64_t elements = count_written_elements(spec, others, size.keys != 0);
  if (size.keys == 0) {
    size.further_elements = elements;
  } else {
    (elements <= kMaxFewElements ? size.few_elements : size.many_elements) = elements;
  }
  return size;
}

}  // namespace capstan
