// Hybrid logical clocks (Kulkarni et al., OPODIS 2014): 48 bits of milliseconds, 16 of counter. Stamps order concurrent
// versions and place records in time; they never decide what happened before what.
#pragma once

#include <algorithm>
#include <compare>
#include <cstdint>

namespace capstan {

struct Hlc {
  uint64_t value = 0;
  auto operator<=>(const Hlc&) const = default;

  static Hlc at_ms(int64_t ms) { return Hlc{static_cast<uint64_t>(ms) << 16}; }
  int64_t ms() const { return static_cast<int64_t>(value >> 16); }
};

// One per worker. Not thread safe.
class HybridClock {
 public:
  // A stamp above every one given or seen before, unless time() has gone back since.
  Hlc next(int64_t now_ms) { return last_ = std::max(Hlc{last_.value + 1}, Hlc::at_ms(now_ms)); }
  // Takes over a stamp of its own, given before or recovered.
  void advance_to(Hlc stamp) { last_ = std::max(last_, stamp); }
  // Takes over a stamp from elsewhere, but never one more than max_skew_ms ahead of now_ms; false if it was refused.
  bool observe(Hlc stamp, int64_t now_ms, int64_t max_skew_ms) {
    max_lead_ms_ = max_skew_ms + kLargestSmoothedStepMs;
    if (stamp > Hlc::at_ms(now_ms + max_skew_ms)) return false;
    advance_to(stamp);
    return true;
  }
  Hlc last() const { return last_; }
  // The time for whatever expires, in milliseconds: now_ms, unless a stamp is ahead of that (this system's clock was
  // once, or another node's is). Then it goes on from there, half as fast, until now_ms has caught up: it neither
  // stands nor goes back behind a stamp. What nobody stamped is forgotten: a clock that was wrong while it was only
  // read has done no harm. A lead that skew does not explain means that the system's clock was wrong and has been
  // corrected. Time and stamps then go back to now_ms, or absolute expiry times would pass early.
  int64_t time(int64_t now_ms) {
    if (std::max(time_ms_, last_.ms()) - now_ms > max_lead_ms_) [[unlikely]] {
      last_ = Hlc::at_ms(now_ms);
      time_ms_ = 0;
    }
    if (now_ms >= time_ms_ && now_ms >= last_.ms()) {
      seen_ms_ = now_ms;
      time_ms_ = 0;
      return now_ms;
    }
    if (last_.ms() > time_ms_ || now_ms < seen_ms_) {
      seen_ms_ = now_ms;
      return time_ms_ = std::max(time_ms_, last_.ms());
    }
    // So much more is a leap of the clock, not time that has passed.
    constexpr int64_t kLeapMs = 1000;
    if (now_ms - seen_ms_ > kLeapMs) seen_ms_ = now_ms;
    const int64_t passed = (now_ms - seen_ms_) / 2;
    seen_ms_ += 2 * passed;
    return time_ms_ += passed;
  }

 private:
  static constexpr int64_t kLargestSmoothedStepMs = 2000;

  Hlc last_;
  int64_t max_lead_ms_ = kLargestSmoothedStepMs;
  int64_t time_ms_ = 0;  // that was told last, while it is ahead of now_ms
  int64_t seen_ms_ = 0;  // now_ms then
};

}  // namespace capstan
