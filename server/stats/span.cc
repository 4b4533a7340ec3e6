#include "server/stats/span.h"

#include "base/clock.h"

namespace capstan {

Span::Span(const TraceContext& parent, std::string name, SpanKind kind)
    : data_{parent, parent.child(), std::move(name), kind, wall_us()}, started_ns_(monotonic_ns()) {}

Span::~Span() {
  data_.duration_ns = monotonic_ns() - started_ns_;
  SpanQueue::instance().push(std::move(data_));
}

void Span::note_reply(std::string_view reply) {
  constexpr size_t kMaxCodeBytes = 32;
  if (!reply.starts_with('-')) return;
  const std::string_view message = reply.substr(1, kMaxCodeBytes);
  fail(message.substr(0, message.find_first_of(" \r")));
}

SpanQueue& SpanQueue::instance() {
  static SpanQueue queue;
  return queue;
}

void SpanQueue::push(SpanData span) {
  if (!open_) return;
  const std::lock_guard lock(mutex_);
  if (spans_.size() < kCapacity) {
    spans_.push_back(std::move(span));
  } else {
    ++dropped;
  }
}

std::vector<SpanData> SpanQueue::take_all() {
  const std::lock_guard lock(mutex_);
  return std::exchange(spans_, {});
}

}  // namespace capstan
