// Which stored database a client's database number stands for. SWAPDB changes this permutation instead of moving keys
// (docs/internals/model.md, "Database numbers").
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/ids.h"

namespace capstan {

// The string in kFunctionDatabase that holds a shard's map, and its slot. It is missing while the map is the identity.
inline constexpr std::string_view kDatabaseMapKey = "databases";
inline constexpr uint16_t kDatabaseMapSlot = 14580;

constexpr bool is_database_map(Database database, std::string_view key) {
  return database == kFunctionDatabase && key == kDatabaseMapKey;
}

// The default is the identity. Reserved databases always stand for themselves.
class DatabaseMap {
 public:
  bool operator==(const DatabaseMap&) const = default;
  bool is_identity() const { return differences_ == 0; }

  Database stored(Database selected) const {
    return selected < kUserDatabases ? selected ^ static_cast<Database>(differences_ >> 4 * selected & 15) : selected;
  }
  Database selected(Database in_store) const {
    Database number = in_store;
    while (stored(number) != in_store) number = stored(number);
    return number;
  }
  // Precondition: both are below kUserDatabases.
  void swap(Database first, Database second) {
    const uint64_t difference = stored(first) ^ stored(second);
    differences_ ^= difference << 4 * first ^ difference << 4 * second;
  }

  // One record may write a key to two databases, and both then have the same digest. This tells them apart when a swap
  // puts one in the place of the other. A missing key's 0 stays.
  uint64_t visible_digest(Database in_store, uint64_t digest) const {
    return digest == 0 || is_identity() ? digest : digest ^ (in_store ^ selected(in_store)) * kOddMultiplier;
  }
  // Differs for all maps, and is 0 for the identity.
  uint64_t fingerprint() const { return differences_ * kOddMultiplier; }

  // One hexadecimal digit for each of the clients' numbers: "1023456789abcdef" after SWAPDB 0 1.
  std::string text() const {
    std::string digits;
    for (Database number = 0; number < kUserDatabases; ++number) digits += kDigits[stored(number)];
    return digits;
  }
  // Returns nullopt unless the text is a permutation.
  static std::optional<DatabaseMap> parse(std::string_view text) {
    if (text.size() != kUserDatabases) return std::nullopt;
    DatabaseMap map;
    for (Database in_store = 0; in_store < kUserDatabases; ++in_store) {
      const size_t number = text.find(kDigits[in_store]);
      if (number == std::string_view::npos) return std::nullopt;
      map.differences_ |= uint64_t{number ^ in_store} << 4 * number;
    }
    return map;
  }
  // For people: "1,0,2,3,…".
  std::string list() const {
    std::string numbers = std::to_string(stored(0));
    for (Database number = 1; number < kUserDatabases; ++number) numbers += ',' + std::to_string(stored(number));
    return numbers;
  }

 private:
  static_assert(kUserDatabases == 16);
  static constexpr std::string_view kDigits = "0123456789abcdef";
  static constexpr uint64_t kOddMultiplier = 0x9e3779b97f4a7c15u;

  uint64_t differences_ = 0;  // four bits for each number: the number XOR its stored one
};

}  // namespace capstan
