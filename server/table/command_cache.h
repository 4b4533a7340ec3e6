// Caches find_command() by the exact bytes of a name, as clients write it over and over. Belongs to one thread.
#pragma once

#include <array>
#include <cstring>
#include <string_view>

#include "server/table/command.h"

namespace capstan {

class CommandCache {
 public:
  // Returns nullptr if there is no such command.
  const CommandSpec* look_up(std::string_view name) {
    if (name.empty() || name.size() > CachedName::kMaxBytes) return find_command(name);
    // The middle letter tells HGET from HSET, and HMGET from HMSET.
    const auto letter = [name](size_t index) -> size_t { return static_cast<uint8_t>(name[index]); };
    const size_t last = name.size() - 1;
    const size_t hash = last + letter(0) * 3 + letter(last / 2) * 29 + letter(last) * 7;
    CachedName& cached = cached_names_[hash % cached_names_.size()];
    if (cached.size == name.size() && std::memcmp(cached.name, name.data(), name.size()) == 0) return cached.spec;
    const CommandSpec* const spec = find_command(name);
    if (spec == nullptr) return nullptr;
    cached.size = static_cast<uint8_t>(name.size());
    std::memcpy(cached.name, name.data(), name.size());
    cached.spec = spec;
    return spec;
  }

 private:
  struct CachedName {
    static constexpr size_t kMaxBytes = 15;
    uint8_t size = 0;
    char name[kMaxBytes];
    const CommandSpec* spec = nullptr;
  };

  std::array<CachedName, 256> cached_names_;
};

}  // namespace capstan
