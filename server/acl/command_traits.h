// What permission checks need to know about each command, derived once from the command table.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

#include "server/table/command.h"

namespace capstan::acl {

using Words = std::span<const std::string_view>;

// A combination of the two bits. With neither, a key still has to match some pattern.
using KeyAccess = uint8_t;
inline constexpr KeyAccess kKeyRead = 1;
inline constexpr KeyAccess kKeyWrite = 2;
inline constexpr KeyAccess kKeyReadWrite = kKeyRead | kKeyWrite;

inline constexpr std::array<std::string_view, 23> kCategories = {
    "keyspace", "read",        "write",      "set",         "sortedset", "list",  "hash", "string",
    "bitmap",   "hyperloglog", "geo",        "stream",      "pubsub",    "admin", "fast", "slow",
    "blocking", "dangerous",   "connection", "transaction", "scripting", "json",  "bloom"};

// The category's bit in CommandTraits::categories; 0 if there is no such category.
uint32_t category_bit(std::string_view name);

enum class ChannelArguments : uint8_t { kNone, kOne, kAll, kPatterns };

struct CommandTraits {
  uint32_t categories = 0;
  bool has_keys = false;
  KeyAccess first_key = 0;
  KeyAccess other_keys = 0;
  bool variable_access = false;  // the first key may need less: see exact_access()
  bool has_sort_patterns = false;
  ChannelArguments channels = ChannelArguments::kNone;
};

const CommandTraits& traits_of(const CommandSpec& spec);
// What this command line needs of its first key.
KeyAccess exact_access(const CommandSpec& spec, Words words);

}  // namespace capstan::acl
