// The statistics of one worker's commands: their counters, error codes and rates, the command logs and the latency
// monitor. Other threads may read only operations().
#pragma once

#include <algorithm>
#include <array>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "server/stats/command_log.h"
#include "server/stats/counters.h"
#include "server/stats/figures.h"
#include "server/stats/latency_monitor.h"
#include "server/stats/operation_stats.h"
#include "server/stats/rate_meter.h"

namespace capstan {

// How often each code of an error reply was sent ("ERR", "WRONGTYPE", …).
using ErrorCounts = std::map<std::string, uint64_t, std::less<>>;

class CommandStats {
 public:
  // `commands`: the size of the command table. `figures` are the worker's, and outlive this object.
  CommandStats(size_t commands, Figures& figures);

  // A negative `slow_us` turns the slow log off, and a `latency_ms` of 0 the latency monitor.
  void set_thresholds(int64_t slow_us, int64_t latency_ms);
  bool reaches_any_threshold(int64_t elapsed_ns) const { return elapsed_ns >= lowest_threshold_ns_; }
  bool reaches_slow_log(int64_t elapsed_ns) const { return elapsed_ns >= slow_log_ns_; }
  bool reaches_latency_monitor(int64_t elapsed_ns) const { return elapsed_ns >= latency_ns_; }

  // In bytes. A negative one turns its log off.
  void set_size_thresholds(int64_t request, int64_t reply);
  // Returns the size of the request if it is large, and 0 otherwise.
  size_t large_request_bytes(std::span<const std::string_view> words) const {
    if (request_bytes_bound(words) < large_request_) [[likely]]
      return 0;
    const size_t bytes = request_bytes(words);
    return bytes >= large_request_ ? bytes : 0;
  }
  bool is_large_reply(size_t bytes) const { return bytes >= large_reply_; }

  // `command`: its CommandSpec::number.
  void count_command(size_t command, int64_t elapsed_ns, std::string_view reply) {
    CommandCounters& counters = by_command_[command];
    ++counters.calls;
    counters.nanoseconds += static_cast<uint64_t>(elapsed_ns);
    ++counters.latencies[latency_bucket(static_cast<uint64_t>(elapsed_ns))];
    ++figures_["total_commands_processed"];
    if (reply.starts_with('-')) [[unlikely]] {
      ++counters.failed;
      count_error(reply);
    }
  }
  // An error reply, for errorstats.
  void count_error(std::string_view reply);
  void sample_rates(int64_t now_ms);
  // CONFIG RESETSTAT. Keeps the figures, the operations, the command logs and the latency monitor.
  void reset();

  CommandCounters& command(size_t number) { return by_command_[number]; }
  const std::vector<CommandCounters>& by_command() const { return by_command_; }
  OperationStats& operations() { return operations_; }
  const ErrorCounts& errors() const { return errors_; }
  CommandLog& command_log(CommandLogKind kind) { return command_logs_[static_cast<size_t>(kind)]; }
  LatencyMonitor& latency_monitor() { return latency_monitor_; }
  // On the monotonic clock: when a command last answered OVERLOADED.
  int64_t last_overload_ms() const { return last_overload_ms_; }
  Rates rates() const { return rates_.rates(); }

 private:
  Figures& figures_;
  std::vector<CommandCounters> by_command_;
  OperationStats operations_;
  ErrorCounts errors_;
  std::array<CommandLog, kCommandLogKinds> command_logs_;
  LatencyMonitor latency_monitor_;
  RateMeter rates_;
  int64_t last_overload_ms_ = INT64_MIN;
  int64_t slow_log_ns_ = INT64_MAX;
  int64_t latency_ns_ = INT64_MAX;
  int64_t lowest_threshold_ns_ = INT64_MAX;
  size_t large_request_ = SIZE_MAX;
  size_t large_reply_ = SIZE_MAX;
};

}  // namespace capstan
