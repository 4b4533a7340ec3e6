// The spans of a sampled task on one node: one for the whole task, and a child for each of its phases.
#pragma once

#include <optional>

#include "server/stats/span.h"

namespace capstan {

class TaskTrace {
 public:
  TaskTrace(const TraceContext& parent, uint32_t shard, bool remote)
      : task_(parent, "shard", remote ? SpanKind::kServer : SpanKind::kInternal) {
    task_.set("capstan.shard", std::to_string(shard));
  }

  // Ends the current phase and begins this one, unless they are the same.
  Span& enter(std::string_view phase, SpanKind kind = SpanKind::kInternal) {
    if (phase_ && phase_->name() == phase) return *phase_;
    detail_.reset();
    return phase_.emplace(task_.context(), std::string(phase), kind);
  }
  // Gives the current phase one child, which lasts until the phase ends.
  void add_detail(std::string_view name) {
    if (!detail_) detail_.emplace(phase_->context(), std::string(name));
  }
  const TraceContext& context() const { return task_.context(); }

 private:
  Span task_;
  std::optional<Span> phase_;
  std::optional<Span> detail_;
};

}  // namespace capstan
