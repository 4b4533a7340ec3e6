// One run of a SlicedCommand that builds a reply, a bulk write (docs/internals/model.md, "Bulk writes") or both:
//
//   SlicedRun run(call, input, target);
//   if (!run) return do_it_in_one_step();
//   SlicedResult* const result = run.advance([&](SlicedResult& so_far, Slice slice) { ...; return !slice.is_last(); });
//   if (result == nullptr) return run.pause();
//   result->writer->commit(call.eval());
#pragma once

#include <optional>

#include "server/commands/data/common/sliced_command.h"
#include "server/eval/bulk_writer.h"

namespace capstan {

struct BulkTarget {
  KeyRef key;
  ElementKind kind;
  BulkAction action = BulkAction::kReplace;
};

// What the slices have produced so far. A command derives from it to keep more between runs.
struct SlicedResult : SlicedReply {
  BulkWriter* bulk_writer() override { return writer ? &*writer : nullptr; }
  HeldBytes held_bytes() const override;

  std::optional<BulkWriter> writer;  // if the command has a target
  bool complete = false;
};

class SlicedRun {
 public:
  // For a command that learns its size only by trying: the number of elements at which it should give up and start a
  // SlicedRun instead. It is 0 once that has begun, and UINT64_MAX if the command cannot be sliced.
  static uint64_t one_step_limit(Call& call, bool writes);

  // Without a target, the command only reads until its last run.
  SlicedRun(Call& call, const SlicedInput& input, const std::optional<BulkTarget>& target = std::nullopt);

  // False: the command should do all the work in this run.
  explicit operator bool() const { return command_ != nullptr; }

  // Calls `step` at most once, which returns whether work remains. A step that ignores its Slice handles about
  // slice_elements() elements. Returns the result when the command can take effect, and nullptr if it must pause().
  template <typename Result = SlicedResult, typename Step>
  Result* advance(Step step) {
    if (!command_->is_ready()) return nullptr;
    auto& result = command_->result<Result>();
    return advance_result(result, [&](Slice slice) { return step(result, slice); }) ? &result : nullptr;
  }
  uint64_t slice_elements() const { return SlicedCommand::slice_elements(call_); }
  Outcome pause() { return command_->pause(call_); }

 private:
  bool advance_result(SlicedResult& result, absl::FunctionRef<bool(Slice)> step);
  bool advance_write(SlicedResult& result, absl::FunctionRef<bool(Slice)> step);

  Call& call_;
  const std::optional<BulkTarget> target_;
  SlicedCommand* const command_;
};

// Replies an array. `write` replies the items of one slice, and returns their number.
Outcome reply_array_in_slices(Call& call, const SlicedInput& input, absl::FunctionRef<uint64_t(Slice)> write);

}  // namespace capstan
