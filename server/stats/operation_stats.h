// Counts and times the operations of one worker's clients by consistency level. An operation lasts from when its input
// is parsed until its reply may be sent, so it includes forwarding and the wait for a commit, a quorum or a sync.
//
// The clock is read once per loop iteration, and a pipeline's operations share one entry. Belongs to the worker; any
// thread may read the counters.
#pragma once

#include <array>
#include <memory>
#include <vector>

#include "server/stats/counters.h"
#include "server/stats/span.h"

namespace capstan {

inline constexpr size_t kLevelCount = 3;

struct DurationHistogram {
  static constexpr std::array<int64_t, 18> kBoundsUs = {25,      50,      100,       250,       500,       1'000,
                                                        2'500,   5'000,   10'000,    25'000,    50'000,    100'000,
                                                        250'000, 500'000, 1'000'000, 2'500'000, 5'000'000, 10'000'000};
  std::array<Counter, kBoundsUs.size() + 1> buckets;  // the last one has no bound
  Counter sum_us;
};

// An operation whose reply is not there yet.
struct PendingOperation {
  static constexpr int64_t kNone = 0;
  static constexpr int64_t kUntimed = -1;  // a blocking command: its wait is no latency

  int64_t started_ns = kNone;
  uint8_t level = 0;
  std::unique_ptr<Span> span;  // if it is sampled
};

class OperationStats {
 public:
  explicit OperationStats(size_t commands) : counts_(commands) {}

  void count(size_t command, uint8_t level) { counts_[command][level].add(); }
  // The reply is ready, and leaves at the end of the loop iteration or after the next sync.
  void finish(PendingOperation& operation, std::string_view reply) {
    const int64_t started_ns = std::exchange(operation.started_ns, PendingOperation::kNone);
    if (started_ns == PendingOperation::kNone) return;
    if (started_ns != current_.started_ns || operation.level != current_.level) begin_run(operation.level, started_ns);
    ++current_.operations;
    if (operation.span || reply.starts_with('-')) [[unlikely]]
      note_outcome(operation, reply);
  }
  // Adds a span that ends when this iteration's journal batch is synced.
  void trace_sync(const TraceContext& parent);
  // The arguments are journal positions. `replies_held`: the replies of this iteration wait until `written` is synced.
  void end_turn(uint64_t written, uint64_t synced, bool replies_held);

  uint64_t operations(size_t command, size_t level) const { return counts_[command][level].get(); }
  uint64_t unavailable(size_t level) const { return unavailable_[level].get(); }
  uint64_t refused(size_t level) const { return refused_[level].get(); }
  const DurationHistogram& durations(size_t level) const { return durations_[level]; }

 private:
  static constexpr uint64_t kThisTurn = UINT64_MAX;
  struct Run {
    int64_t started_ns = 0;
    uint8_t level = 0;
    uint32_t operations = 0;
    uint64_t position = kThisTurn;  // that must be synced
  };
  struct WaitingSpan {
    std::unique_ptr<Span> span;
    bool needs_sync = false;
    uint64_t position = kThisTurn;
  };

  void begin_run(uint8_t level, int64_t started_ns) {
    if (current_.started_ns > 0) runs_.push_back(current_);
    current_ = {started_ns, level};
  }
  void note_outcome(PendingOperation& operation, std::string_view reply);
  void observe(const Run& run, int64_t now_ns);

  std::vector<std::array<Counter, kLevelCount>> counts_;  // by CommandSpec::number
  Run current_;
  std::vector<Run> runs_;
  std::vector<WaitingSpan> spans_;
  std::array<DurationHistogram, kLevelCount> durations_;
  std::array<Counter, kLevelCount> unavailable_;
  std::array<Counter, kLevelCount> refused_;
};

}  // namespace capstan
