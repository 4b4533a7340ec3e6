// Decides whether deletions have emptied enough of a data file to compact it. Free pages alone would mislead: every
// flush leaves some for the next one, and LMDB keeps a page until it is three quarters empty.
#pragma once

#include <algorithm>
#include <cstdint>

namespace capstan {

class DeletionGauge {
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
    peak_bytes_ = std::max(peak_bytes_, live_bytes_);
  }
  // The data may have filled the file before this start.
  void assume_peak(uint64_t bytes) { peak_bytes_ = std::max(peak_bytes_, bytes); }
  bool is_mostly_deleted() const { return peak_bytes_ - live_bytes_ >= std::max(live_bytes_, kMinFreedBytes); }

 private:
  static constexpr uint64_t kMinFreedBytes = 16 << 20;

  Sizes most_keys_;
  uint64_t live_bytes_ = 0;
  uint64_t peak_bytes_ = 0;
};

}  // namespace capstan
