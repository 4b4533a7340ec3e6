// Follows the changes of a restore, to estimate how much of the target's maxmemory the final state takes.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <map>
#include <string>
#include <string_view>

#include "formats/feed/changes.h"
#include "tools/import/memory_estimate.h"

namespace capstan::backup {

class RestoredSize {
 public:
  // Keys that have expired at `now_ms` do not count. It tracks at most `max_entries` keys and elements. Further ones
  // count even if a later change removes them, so the estimate errs on the high side.
  explicit RestoredSize(int64_t now_ms, size_t max_entries = 2'000'000) : now_ms_(now_ms), room_(max_entries) {}

  // Takes the changes as a ChangeSink does.
  void add(SlotRange slots, std::string_view changes);
  // Call it once, after the last change.
  tools::MemoryEstimate finish();

 private:
  struct ElementSize {
    uint64_t bytes = 0;
    uint64_t longest_part = 0;
  };
  struct KeySize {
    ElementKind kind = ElementKind::kString;
    int64_t expire_at_ms = kNeverExpires;
    absl::flat_hash_map<uint64_t, ElementSize> elements;  // by the hash of the ID

    void apply(const Change& change);
    size_t entries() const { return elements.empty() ? 0 : 1 + elements.size(); }
  };
  using Keys = absl::flat_hash_map<std::string, KeySize>;

  void change_key(Keys& keys, const Change& change);
  void count(std::string_view name, const KeySize& key);

  const int64_t now_ms_;
  size_t room_;
  std::map<Database, Keys> tracked_;
  tools::MemoryEstimate estimate_;
};

}  // namespace capstan::backup
