// A moving average of the speed at which a shard's weak writes settle. It tells the unsettled writes of ordinary
// traffic from a backlog.
#pragma once

#include <cstdint>

namespace capstan {

class SettlingRate {
 public:
  void advance_to(int64_t now_ms) { now_ms_ = now_ms; }
  // The bytes count as spread over the time since the previous call, because a backlog settles in large steps.
  void add(uint64_t bytes) {
    average_ = decayed(average_ + bytes);
    added_ms_ = now_ms_;
  }
  // About as many bytes as will settle in the next kPeriodMs.
  uint64_t bytes_per_period() const { return decayed(average_); }

 private:
  static constexpr uint64_t kPeriodMs = 1500;  // longer than settling takes between continents

  uint64_t decayed(uint64_t bytes) const {
    return bytes * kPeriodMs / (kPeriodMs + static_cast<uint64_t>(now_ms_ - added_ms_));
  }

  uint64_t average_ = 0;
  int64_t added_ms_ = 0;
  int64_t now_ms_ = 0;
};

}  // namespace capstan
