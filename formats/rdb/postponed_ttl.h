// While a target follows a live source, only the source may expire keys and hash fields: a renewal can arrive after the
// old TTL has passed. So the import and the export postpone every TTL by a week, and restore it at the cut-over. If the
// cut-over never happens, keys live a week too long.
//
// The target must also record which TTLs are postponed, because its own clients may set others. Redis gets a list of
// them (tools/export/target_script.h). Capstan stores them with a tag, which this file defines.
#pragma once

#include <cstdint>

namespace capstan::rdb {

inline constexpr int64_t kPostponementMs = int64_t{7} * 86'400'000;
// The year 2109. Later times need no postponing.
inline constexpr int64_t kPostponedEndMs = int64_t{1} << 42;

// A held time is the real time plus the start of one of these ranges, which begin some 170,000 years ahead. Imports
// that run at the same time use different ranges.
inline constexpr int64_t kHeldRangeMs = int64_t{1} << 44;
inline constexpr int64_t kHeldRanges = 128;
// The year 2023. No import has held an earlier time for long, so the server leaves such times of a range alone.
inline constexpr int64_t kFirstHeldMs = 1'700'000'000'000;

constexpr int64_t held_range_start_ms(int64_t range) { return 5'432'100'000'000'000 + range * kHeldRangeMs; }
constexpr bool is_held_time(int64_t time_ms) {
  return time_ms >= held_range_start_ms(0) && time_ms < held_range_start_ms(kHeldRanges);
}
// Precondition: is_held_time().
constexpr int64_t time_held_in(int64_t time_ms) { return (time_ms - held_range_start_ms(0)) % kHeldRangeMs; }

// Whether the stored time ends a week after the time that it holds.
constexpr bool is_postponed_time(int64_t time_ms) {
  return is_held_time(time_ms) && time_held_in(time_ms) >= kFirstHeldMs && time_held_in(time_ms) < kPostponedEndMs;
}
// Returns when a key or field with this stored time expires.
constexpr int64_t effective_time(int64_t time_ms) {
  return is_postponed_time(time_ms) ? time_held_in(time_ms) + kPostponementMs : time_ms;
}

}  // namespace capstan::rdb
