// What commands can see and set of a shard's eviction state.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "server/eval/key_ref.h"

namespace capstan {

inline constexpr std::string_view kOutOfMemoryError = "OOM command not allowed when used memory > 'maxmemory'.";

class KeyUsage {
 public:
  // RESTORE's IDLETIME and FREQ.
  struct History {
    std::optional<int64_t> idle_s;
    std::optional<uint8_t> frequency;
  };

  // Each field is set only if the eviction policy keeps track of it.
  virtual History history(const KeyRef& key) const = 0;
  // Takes effect when the record that writes the key is applied.
  virtual void restore_history(const KeyRef& key, const History& history) = 0;

  // The shard is over its limit and eviction does not help: commands with the flag kDenyOom are refused.
  bool out_of_memory() const { return out_of_memory_ && still_out_of_memory(); }

 protected:
  ~KeyUsage() = default;
  // Other shards may have made room since out_of_memory_ was set.
  virtual bool still_out_of_memory() const = 0;

  bool out_of_memory_ = false;
};

}  // namespace capstan
