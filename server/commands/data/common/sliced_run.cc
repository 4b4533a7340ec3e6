#include "server/commands/data/common/sliced_run.h"

namespace capstan {

CommandState::HeldBytes SlicedResult::held_bytes() const {
  HeldBytes held = SlicedReply::held_bytes();
  if (writer) held.record = writer->buffered_bytes();
  return held;
}

uint64_t SlicedRun::one_step_limit(Call& call, bool writes) {
  if (call.slicing_state() == nullptr || call.bulk_threshold == 0 || (writes && !BulkWriter::is_available(call.eval())))
    return UINT64_MAX;
  return *call.slicing_state() == nullptr ? uint64_t{call.bulk_threshold} + 1 : 0;
}

SlicedRun::SlicedRun(Call& call, const SlicedInput& input, const std::optional<BulkTarget>& target)
    : call_(call),
      target_(target),
      command_(!target || BulkWriter::is_available(call.eval(), target->action) ? SlicedCommand::resume(call, input)
                                                                                : nullptr) {}

bool SlicedRun::advance_result(SlicedResult& result, absl::FunctionRef<bool(Slice)> step) {
  const bool done = target_ ? advance_write(result, step) : !step(command_->take_slice()) || result.over_limit();
  if (done) command_->finish(call_);
  return done;
}

bool SlicedRun::advance_write(SlicedResult& result, absl::FunctionRef<bool(Slice)> step) {
  Evaluation& evaluation = call_.eval();
  if (!result.writer) {
    // A chunk also ends at a number of bytes, but those of a removal lack the values that applying it has to load.
    const uint64_t chunk_elements =
        target_->action == BulkAction::kRemove ? slice_elements() : bulk_chunk_elements(call_.bulk_threshold);
    result.writer.emplace(evaluation.log(), target_->key, target_->kind, target_->action, chunk_elements);
  }
  BulkWriter& writer = *result.writer;
  if (!writer.claim(evaluation)) return false;
  if (!writer.is_intact(evaluation)) {
    command_->restart();
  } else if (writer.is_full()) {
    writer.request_staging(evaluation);
  } else if (!result.complete) {
    result.complete = !step(command_->take_slice());
  } else {
    return writer.prepare_commit(evaluation);
  }
  return false;
}

Outcome reply_array_in_slices(Call& call, const SlicedInput& input, absl::FunctionRef<uint64_t(Slice)> write) {
  SlicedRun run(call, input);
  if (!run) {
    const size_t start = call.reply().position();
    call.reply().array_at(start, write({}));
    return Outcome::kDone;
  }
  SlicedResult* const result = run.advance([&](SlicedResult& reply, Slice slice) {
    reply.append(call, [&] { reply.items += write(slice); });
    return !slice.is_last();
  });
  if (result == nullptr) return run.pause();
  result->send_array(call);
  return Outcome::kDone;
}

}  // namespace capstan
