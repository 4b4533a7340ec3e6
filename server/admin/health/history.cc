#include "server/admin/health/history.h"

#include <numeric>

#include "server/admin/node_report.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"

namespace capstan::health {
namespace {

// Interpolates within a bucket, as Prometheus does.
std::optional<int64_t> quantile_us(std::span<const uint64_t> buckets, double quantile) {
  const auto& bounds = DurationHistogram::kBoundsUs;
  double rank = quantile * static_cast<double>(std::accumulate(buckets.begin(), buckets.end(), uint64_t{0}));
  if (rank == 0) return std::nullopt;
  for (size_t i = 0; i < bounds.size(); ++i) {
    const auto count = static_cast<double>(buckets[i]);
    const int64_t lower = i == 0 ? 0 : bounds[i - 1];
    if (rank <= count) return lower + static_cast<int64_t>(static_cast<double>(bounds[i] - lower) * rank / count);
    rank -= count;
  }
  return bounds.back();
}

uint64_t stored_bytes(const NodeReport& report) {
  uint64_t bytes = report.figures["aof_current_size"];
  for (const ShardReport& replica : report.replicas()) bytes += replica.stats.file_bytes + replica.feed.buffer_bytes;
  return bytes;
}

}  // namespace

History::Totals History::read_totals(Node& node, int64_t monotonic_now_ms) {
  Totals totals{monotonic_now_ms};
  for (unsigned worker = 0; worker < node.workers(); ++worker) {
    const OperationStats& stats = node.worker(worker).stats().operations();
    for (size_t level = 0; level < kLevelCount; ++level) {
      for (size_t command = 0; command < command_count(); ++command)
        totals.operations += stats.operations(command, level);
      for (size_t i = 0; i < totals.durations.size(); ++i)
        totals.durations[i] += stats.durations(level).buckets[i].get();
    }
  }
  return totals;
}

// Samples are aligned to the wall clock, so that those of all nodes have the same times.
void History::update(Node& node, const NodeReport& report, int64_t monotonic_now_ms) {
  const int64_t time_s = report.now_ms / 1000 / kIntervalSeconds * kIntervalSeconds;
  const int64_t previous_s = std::exchange(time_s_, time_s);
  if (previous_s == 0) totals_.monotonic_ms = monotonic_now_ms;
  if (previous_s == 0 || previous_s == time_s) return;
  const Totals before = std::exchange(totals_, read_totals(node, monotonic_now_ms));
  totals_.order_wait_ns = report.figures["pipeline_order_wait_seconds"];
  totals_.script_round_trips = report.figures["transaction_script_round_trips"];
  Buckets durations;
  std::ranges::transform(totals_.durations, before.durations, durations.begin(), std::minus());
  const auto elapsed_ms = static_cast<uint64_t>(std::max<int64_t>(monotonic_now_ms - before.monotonic_ms, 1));
  // CONFIG RESETSTAT may have cleared these counters.
  const auto growth = [&](uint64_t Totals::*counter) {
    return totals_.*counter - (totals_.*counter >= before.*counter ? before.*counter : 0);
  };
  // The clock may have been set back.
  std::erase_if(samples_,
                [=](const Sample& old) { return old.time_s >= time_s || old.time_s <= time_s - kKeptSeconds; });
  samples_.push_back({time_s, ((totals_.operations - before.operations) * 1000 + elapsed_ms / 2) / elapsed_ms,
                      quantile_us(durations, 0.5), quantile_us(durations, 0.99), report.figures["used_memory"],
                      stored_bytes(report), report.disk.free_bytes, growth(&Totals::order_wait_ns) / 1000 / elapsed_ms,
                      growth(&Totals::script_round_trips) * 1000 / elapsed_ms});
}

Rows History::rows(int64_t seconds) const {
  Rows rows;
  for (const Sample& sample : samples_) {
    if (time_s_ - sample.time_s >= seconds) continue;
    rows.emplace_back()
        .set("time", sample.time_s)
        .set("operations-per-second", sample.operations_per_second)
        .set("p50-us", sample.p50_us)
        .set("p99-us", sample.p99_us)
        .set("memory-bytes", sample.memory_bytes)
        .set("disk-bytes", sample.disk_bytes)
        .set("disk-free-bytes", sample.disk_free_bytes)
        .set("order-wait-ms-per-second", sample.order_wait_ms_per_second)
        .set("script-round-trips-per-second", sample.script_round_trips_per_second);
  }
  return rows;
}

}  // namespace capstan::health
