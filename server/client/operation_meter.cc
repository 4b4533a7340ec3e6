#include "server/client/operation_meter.h"

#include <algorithm>
#include <cmath>

#include "base/text.h"
#include "server/client/client_context.h"

namespace capstan {

// The gaps between samples are geometrically distributed, which equals a random choice for each operation.
void OperationMeter::schedule_sample() {
  const double ratio = context_.settings().trace_endpoint.empty() ? 0 : context_.settings().trace_sample_ratio;
  const double gap = ratio <= 0 ? HUGE_VAL : std::log1p(-Random(context_.random()).unit()) / std::log1p(-ratio);
  until_sample_ = static_cast<int64_t>(std::min(gap, 1e18));
  context_.set_flag(kTraceNext, until_sample_ == 0);
}

void OperationMeter::request_sample() { context_.set_flag(kTraceNext, true); }

TraceContext OperationMeter::choose_parent(const Connection& connection, const TraceContext& requested) {
  if (context_.settings().trace_endpoint.empty()) return {};
  const bool due = until_sample_ <= 0;
  if (due) {
    schedule_sample();
    ++until_sample_;  // this operation is still to be counted
  }
  context_.set_flag(kTraceNext, false);
  if (connection.gateway()) return connection.gateway()->trace();
  return due && !requested.is_set() ? TraceContext::new_trace() : requested;
}

OperationMeter::Dispatch OperationMeter::measure_and_trace(Connection& connection, const CommandSpec& spec,
                                                           Consistency& consistency) {
  const TraceContext requested = std::exchange(consistency.trace, {});
  if (spec.scope == Scope::kConnection && !spec.is(kRunsTransaction)) return {stats_, connection};
  if (const TraceContext parent = choose_parent(connection, requested); parent.sampled) {
    const SpanKind kind = connection.gateway() ? SpanKind::kInternal : SpanKind::kServer;
    connection.operation.span = std::make_unique<Span>(parent, command_full_name(spec), kind);
    connection.operation.span->set("capstan.consistency", lower(level_name(consistency.level)));
    consistency.trace = connection.operation.span->context();
  }
  return measure(connection, spec, consistency.level);
}

}  // namespace capstan
