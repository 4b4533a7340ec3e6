// A node's throughput, latency, order waits, memory and disk over the last hour. Belongs to worker 0.
#pragma once

#include <array>
#include <deque>

#include "server/admin/health/rows.h"
#include "server/stats/operation_stats.h"

namespace capstan {
class Node;
struct NodeReport;
}  // namespace capstan

namespace capstan::health {

class History {
 public:
  static constexpr int64_t kIntervalSeconds = 10;
  static constexpr int64_t kKeptSeconds = 3600;

  // Takes a sample if one is due.
  void update(Node& node, const NodeReport& report, int64_t monotonic_now_ms);
  // The samples of the last `seconds`, oldest first.
  Rows rows(int64_t seconds) const;

 private:
  using Buckets = std::array<uint64_t, DurationHistogram::kBoundsUs.size() + 1>;
  struct Totals {
    int64_t monotonic_ms = 0;
    uint64_t operations = 0;
    Buckets durations{};
    uint64_t order_wait_ns = 0;
    uint64_t script_round_trips = 0;
  };
  struct Sample {
    int64_t time_s = 0;
    uint64_t operations_per_second = 0;
    std::optional<int64_t> p50_us;
    std::optional<int64_t> p99_us;
    uint64_t memory_bytes = 0;
    uint64_t disk_bytes = 0;
    uint64_t disk_free_bytes = 0;
    uint64_t order_wait_ms_per_second = 0;  // of all connections together
    uint64_t script_round_trips_per_second = 0;
  };

  static Totals read_totals(Node& node, int64_t monotonic_now_ms);

  int64_t time_s_ = 0;  // of totals_
  Totals totals_;
  std::deque<Sample> samples_;
};

}  // namespace capstan::health
