#include "server/stats/operation_stats.h"

#include <algorithm>

#include "base/clock.h"
#include "formats/protocol/error_table.h"

namespace capstan {

void OperationStats::note_outcome(PendingOperation& operation, std::string_view reply) {
  const ErrorClass& error = classify_reply(reply);
  if (error.is_unavailability()) unavailable_[operation.level].add();
  if (error.is_lack_of_capacity()) refused_[operation.level].add();
  if (!operation.span) return;
  operation.span->note_reply(reply);
  spans_.push_back({std::move(operation.span)});
}

void OperationStats::trace_sync(const TraceContext& parent) {
  spans_.push_back({std::make_unique<Span>(parent, "journal.fsync"), true});
}

void OperationStats::end_turn(uint64_t written, uint64_t synced, bool replies_held) {
  for (WaitingSpan& waiting : spans_) {
    if (waiting.position == kThisTurn) waiting.position = replies_held || waiting.needs_sync ? written : 0;
  }
  std::erase_if(spans_, [synced](const WaitingSpan& waiting) { return waiting.position <= synced; });
  begin_run(0, 0);
  if (runs_.empty()) return;
  for (auto run = runs_.rbegin(); run != runs_.rend() && run->position == kThisTurn; ++run) {
    run->position = replies_held ? written : 0;
  }
  const int64_t now_ns = monotonic_ns();
  auto run = runs_.begin();
  for (; run != runs_.end() && run->position <= synced; ++run) observe(*run, now_ns);
  runs_.erase(runs_.begin(), run);
}

void OperationStats::observe(const Run& run, int64_t now_ns) {
  const int64_t elapsed_us = (now_ns - run.started_ns + 500) / 1000;
  size_t bucket = 0;
  while (bucket < DurationHistogram::kBoundsUs.size() && elapsed_us > DurationHistogram::kBoundsUs[bucket]) ++bucket;
  durations_[run.level].buckets[bucket].add(run.operations);
  durations_[run.level].sum_us.add(static_cast<uint64_t>(elapsed_us) * run.operations);
}

}  // namespace capstan
