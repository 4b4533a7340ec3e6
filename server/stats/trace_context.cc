#include "server/stats/trace_context.h"

#include <unistd.h>

#include <charconv>

#include "base/check.h"
#include "base/digits.h"
#include "base/random.h"

namespace capstan {
namespace {

uint64_t random_trace_word() {
  thread_local Random random([] {
    uint64_t seed = 0;
    CHECK(getentropy(&seed, sizeof seed) == 0);
    return seed;
  }());
  return random.next() | 1;  // ids must not be zero
}

}  // namespace

TraceContext TraceContext::new_trace() { return {random_trace_word(), random_trace_word(), 0, true}; }

std::optional<TraceContext> TraceContext::parse(std::string_view text) {
  constexpr std::string_view kShape = "xx-xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx-xxxxxxxxxxxxxxxx-xx";
  if (text.size() < kShape.size() || text.starts_with("ff")) return std::nullopt;
  // Later versions may append fields.
  if (text.size() > kShape.size() && (text.starts_with("00") || text[kShape.size()] != '-')) return std::nullopt;
  for (size_t i = 0; i < kShape.size(); ++i) {
    const bool is_digit = (text[i] >= '0' && text[i] <= '9') || (text[i] >= 'a' && text[i] <= 'f');
    if (kShape[i] == '-' ? text[i] != '-' : !is_digit) return std::nullopt;
  }
  const auto number = [text](size_t from, size_t digits) {
    uint64_t value = 0;
    std::from_chars(text.data() + from, text.data() + from + digits, value, 16);
    return value;
  };
  const TraceContext context{number(3, 16), number(19, 16), number(36, 16), (number(53, 2) & 1) != 0};
  return context.is_set() && context.span != 0 ? std::optional(context) : std::nullopt;
}

TraceContext TraceContext::child() const { return {trace_high, trace_low, random_trace_word(), sampled}; }

std::string TraceContext::trace_id() const { return hex_number(trace_high) + hex_number(trace_low); }

std::string TraceContext::span_id() const { return hex_number(span); }

std::string TraceContext::traceparent() const {
  return "00-" + trace_id() + "-" + span_id() + (sampled ? "-01" : "-00");
}

}  // namespace capstan
