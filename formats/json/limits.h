// The limits of JSON values and paths (docs/reference/limits.md, "JSON limits"). All errors here are ready to be
// replied.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/result.h"

namespace capstan::json {

inline constexpr unsigned kMaxDepth = 128;  // it also bounds all recursion over values
inline constexpr size_t kMaxBytes = size_t{32} << 20;
inline constexpr size_t kMaxValues = 2'000'000;
inline constexpr size_t kMaxTopMembers = 200'000;  // each costs two stored elements
inline constexpr size_t kMaxReplyBytes = size_t{64} << 20;
inline constexpr size_t kMaxPathBytes = size_t{16} << 10;
inline constexpr unsigned kMaxPathNesting = 32;
inline constexpr size_t kMaxPatternBytes = 4096;
inline constexpr size_t kMaxPatternMemory = size_t{256} << 10;
inline constexpr size_t kMaxLargePatternMemory = size_t{4} << 20;  // for a few patterns of a command
inline constexpr size_t kMaxSteps = 20'000'000;
// From this size on, a text is read through an outline instead of from its start.
inline constexpr size_t kLargeTextBytes = 1024;

inline constexpr std::string_view kTooDeep = "ERR JSON is nested deeper than 128 levels";
inline constexpr std::string_view kTooLarge = "ERR JSON exceeds the limit of 32 MiB or 2000000 values";
inline constexpr std::string_view kTooWide = "ERR JSON exceeds the limit of 200000 top-level members";
inline constexpr std::string_view kReplyTooLarge = "ERR JSON reply exceeds the limit of 64 MiB";
inline constexpr std::string_view kTooMuchWork = "ERR JSON command exceeds the limit of 20000000 steps";
inline constexpr std::string_view kTooManyMatches = "ERR JSON path exceeds the limit of 2000000 matches";
inline constexpr std::string_view kDamagedText =
    "ERR a stored part of the document is not valid JSON; overwrite or delete it";

// Thrown by work on a document that exceeds a limit or meets damaged text.
struct Rejection {
  std::string message;
};
[[noreturn, gnu::cold, gnu::noinline]] inline void reject(std::string_view message) {
  throw Rejection{std::string(message)};
}

[[gnu::cold, gnu::noinline]] inline Error invalid(std::string_view message) {
  return {ErrorCode::kInvalid, std::string(message)};
}

struct Size {
  size_t values = 0;
  size_t bytes = 0;

  // Returns false if the sum exceeds the limits.
  bool add(Size more) {
    values += more.values;
    bytes += more.bytes;
    return values <= kMaxValues && bytes <= kMaxBytes;
  }
};

// Lets a command watch the memory that its work takes.
class WorkWatcher {
 public:
  // It may throw.
  virtual void on_work() = 0;

 protected:
  ~WorkWatcher() = default;
};

// Counts the work of one command. A step is about one visit of a value.
class Budget {
 public:
  static Budget unlimited() { return Budget(SIZE_MAX); }
  // The watcher is called after every few thousand steps.
  explicit Budget(size_t steps = kMaxSteps, WorkWatcher* watcher = nullptr)
      : left_(std::min(steps, kStepsPerCall)), reserve_(steps - left_), watcher_(watcher) {}

  // Throws a Rejection once the budget is exhausted.
  void charge(size_t steps) {
    if (steps > left_) [[unlikely]]
      return charge_reserve(steps - left_);
    left_ -= steps;
  }
  void extend(size_t steps) { reserve_ += std::min(steps, SIZE_MAX - left_ - reserve_); }

 private:
  static constexpr size_t kStepsPerCall = 4096;

  [[gnu::cold, gnu::noinline]] void charge_reserve(size_t steps) {
    if (steps > reserve_) reject(kTooMuchWork);
    left_ = std::min(reserve_ - steps, kStepsPerCall);
    reserve_ -= steps + left_;
    if (watcher_ != nullptr) watcher_->on_work();
  }

  size_t left_;     // until the watcher's next call
  size_t reserve_;  // the steps beyond those
  WorkWatcher* watcher_;
};

}  // namespace capstan::json
