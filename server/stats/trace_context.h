// A position in a distributed trace, and its text form: the W3C `traceparent`.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace capstan {

struct TraceContext {
  uint64_t trace_high = 0;
  uint64_t trace_low = 0;
  uint64_t span = 0;  // 0: the trace has no span yet
  bool sampled = false;

  // Starts a sampled trace with a random id.
  static TraceContext new_trace();
  static std::optional<TraceContext> parse(std::string_view traceparent);

  bool is_set() const { return (trace_high | trace_low) != 0; }
  // The same trace, with a random span id.
  TraceContext child() const;
  std::string trace_id() const;
  std::string span_id() const;
  std::string traceparent() const;
  bool operator==(const TraceContext&) const = default;
};

}  // namespace capstan
