// The ID of a stream entry: a time in milliseconds and a sequence number.
#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <string_view>

#include "base/digits.h"

namespace capstan {

struct StreamId {
  uint64_t ms = 0;
  uint64_t sequence = 0;
  auto operator<=>(const StreamId&) const = default;

  // These return nullopt at the ends of the range of IDs.
  std::optional<StreamId> next() const {
    if (sequence != UINT64_MAX) return StreamId{ms, sequence + 1};
    return ms == UINT64_MAX ? std::nullopt : std::optional(StreamId{ms + 1, 0});
  }
  std::optional<StreamId> previous() const {
    if (sequence != 0) return StreamId{ms, sequence - 1};
    return ms == 0 ? std::nullopt : std::optional(StreamId{ms - 1, UINT64_MAX});
  }
};

inline constexpr StreamId kMaxStreamId{UINT64_MAX, UINT64_MAX};

// Both ends are included. The default is all IDs.
struct StreamInterval {
  StreamId first;
  StreamId last = kMaxStreamId;

  static StreamInterval after(StreamId id) {
    const std::optional<StreamId> next = id.next();
    return next ? StreamInterval{*next} : StreamInterval{kMaxStreamId, {}};
  }
};

// Formats an ID as "1700000000000-0".
class StreamIdText {
 public:
  explicit StreamIdText(StreamId id) {
    char* const dash = store_integer(text_, id.ms);
    *dash = '-';
    size_ = static_cast<size_t>(store_integer(dash + 1, id.sequence) - text_);
  }
  std::string_view view() const { return {text_, size_}; }

 private:
  static constexpr size_t kMaxDigits = 20;
  char text_[2 * kMaxDigits + 1];
  size_t size_;
};

}  // namespace capstan
