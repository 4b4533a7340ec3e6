// Estimates how much smaller a compaction would make a data file. Free pages are only a part of that, because LMDB
// keeps a page until it is three quarters empty.
#pragma once

#include <algorithm>
#include <cstdint>

namespace capstan {

class WasteGauge {
 public:
  struct Sizes {
    uint64_t keys = 0;
    uint64_t key_page_bytes = 0;  // in the pages that keys share
    uint64_t other_bytes = 0;     // in the other pages that are in use
  };

  // Call it whenever the file has changed.
  void measure(const Sizes& sizes) {
    if (sizes.keys >= most_keys_.keys || sizes.key_page_bytes > most_keys_.key_page_bytes) most_keys_ = sizes;
    const uint64_t bytes_per_key = most_keys_.key_page_bytes / std::max<uint64_t>(most_keys_.keys, 1);
    live_bytes_ = std::min(sizes.key_page_bytes, sizes.keys * bytes_per_key) + sizes.other_bytes;
  }
  uint64_t live_bytes() const { return live_bytes_; }
  static bool is_worth_compacting(uint64_t file_bytes, uint64_t live_bytes) {
    constexpr uint64_t kMinFreedBytes = 16 << 20;
    return file_bytes >= live_bytes + std::max(live_bytes / 2, kMinFreedBytes);
  }

 private:
  Sizes most_keys_;
  uint64_t live_bytes_ = 0;
};

}  // namespace capstan
