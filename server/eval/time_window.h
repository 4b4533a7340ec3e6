// The times at which everything that a transaction has read was true together (docs/internals/model.md, "Transactions",
// rule 10).
#pragma once

#include <algorithm>
#include <cstdint>

namespace capstan {

struct TimeWindow {
  static constexpr int64_t kOpenEnd = int64_t{1} << 60;  // leaves room for adding a clock offset

  int64_t first_ms = 0;        // no key that it has locked was changed later
  int64_t last_ms = kOpenEnd;  // no key or field that it has seen expires earlier

  bool operator==(const TimeWindow&) const = default;
  bool empty() const { return first_ms > last_ms; }
  void intersect(const TimeWindow& other) {
    first_ms = std::max(first_ms, other.first_ms);
    last_ms = std::min(last_ms, other.last_ms);
  }
};

}  // namespace capstan
