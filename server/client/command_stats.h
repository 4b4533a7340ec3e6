// The statistics of one worker: counters, error codes, rates, the slow log and the latency monitor. Belongs to the
// worker; any thread may read the counters.
#pragma once

#include <algorithm>
#include <map>
#include <string>
#include <string_view>

#include "server/stats/counters.h"
#include "server/stats/latency_monitor.h"
#include "server/stats/operation_stats.h"
#include "server/stats/rate_meter.h"
#include "server/stats/slow_log.h"

namespace capstan {

// How often each code of an error reply was sent ("ERR", "WRONGTYPE", …).
using ErrorCounts = std::map<std::string, uint64_t, std::less<>>;

class CommandStats {
 public:
  // `commands`: the size of the command table.
  explicit CommandStats(size_t commands);

  // A negative `slow_us` turns the slow log off, and a `latency_ms` of 0 the latency monitor.
  void set_thresholds(int64_t slow_us, int64_t latency_ms);
  bool reaches_any_threshold(int64_t elapsed_ns) const { return elapsed_ns >= lowest_threshold_ns_; }
  bool reaches_slow_log(int64_t elapsed_ns) const { return elapsed_ns >= slow_log_ns_; }
  bool reaches_latency_monitor(int64_t elapsed_ns) const { return elapsed_ns >= latency_ns_; }

  // `command`: its command_number().
  void count_command(size_t command, int64_t elapsed_ns, std::string_view reply) {
    CommandCounters& counters = counters_.by_command[command];
    counters.calls.add();
    counters.nanoseconds.add(static_cast<uint64_t>(elapsed_ns));
    counters.latencies[latency_bucket(static_cast<uint64_t>(elapsed_ns))].add();
    counters_.commands.add();
    if (reply.starts_with('-')) [[unlikely]] {
      counters.failed.add();
      count_error(reply);
    }
  }
  // An error reply, for errorstats.
  void count_error(std::string_view reply);
  void sample_rates(int64_t now_ms);
  // CONFIG RESETSTAT. Keeps the operations, the slow log and the latency monitor.
  void reset();

  WorkerCounters& counters() { return counters_; }
  OperationStats& operations() { return operations_; }
  const ErrorCounts& errors() const { return errors_; }
  SlowLog& slow_log() { return slow_log_; }
  LatencyMonitor& latency_monitor() { return latency_monitor_; }
  Rates rates() const { return rates_.rates(); }

 private:
  WorkerCounters counters_;
  OperationStats operations_;
  ErrorCounts errors_;
  SlowLog slow_log_;
  LatencyMonitor latency_monitor_;
  RateMeter rates_;
  int64_t slow_log_ns_ = INT64_MAX;
  int64_t latency_ns_ = INT64_MAX;
  int64_t lowest_threshold_ns_ = INT64_MAX;
};

}  // namespace capstan
