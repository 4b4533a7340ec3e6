// Lets a command work through large collections one slice per loop iteration (slicing.h). The command takes effect in
// its last run.
#pragma once

#include <absl/container/inlined_vector.h>
#include <absl/functional/function_ref.h>

#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "server/commands/data/common/slicing.h"
#include "server/table/call.h"

namespace capstan {

// One of `count` equal parts of the work. The default is all of it.
struct Slice {
  uint64_t index = 0;
  uint64_t count = 1;

  bool is_last() const { return index + 1 >= count; }
};

// Visits a slice of a hash, set or sorted set. A member belongs to the same slice in every key.
void for_each_in_slice(Call& call, const KeyRef& key, Slice slice, absl::FunctionRef<void(const Element&)> visit);

struct RankRange {
  uint64_t first = 0;
  uint64_t count = 0;
};
// The slice's part of the range.
RankRange part_of(RankRange ranks, Slice slice);
// Visits a slice of a range of a list, sorted set or stream, in ascending order.
void for_each_in_slice(Call& call, const KeyRef& key, RankRange ranks, Slice slice,
                       absl::FunctionRef<void(const Element&)> visit);

// The same in the order of the run.
void for_each_of_run(Call& call, const KeyRef& key, const ElementRun& run, Slice slice,
                     absl::FunctionRef<void(const Element&)> visit);

struct SlicedInput {
  struct Source {
    KeyRef key;
    uint64_t size = 0;
  };
  absl::InlinedVector<Source, 4> sources;
  uint64_t work = 0;     // how many elements are read or looked up in all
  uint64_t variant = 0;  // a hash of anything else that the slices depend on; a change restarts them
};

class SlicedCommand final : public CommandState {
 public:
  // The command's state. nullptr: it should do all the work in this run.
  static SlicedCommand* resume(Call& call, const SlicedInput& input);
  // The intended size of a slice, in elements. It shrinks when they turn out to be long.
  static uint64_t slice_elements(const Call& call);
  // The command should work in one step on up to so many elements. It calls limit_step().
  static uint64_t threshold(Call& call);
  // Call it before work that could also be done in slices, or in smaller ones. If the command then reads and copies too
  // many bytes before its first write, the run is cut short with kAgain. The next one has_long_elements().
  static void limit_step(Call& call);
  static bool has_long_elements(const Call& call) { return shrink_bits(call) != 0; }

  // False: the command must pause() without doing anything.
  bool is_ready() const { return ready_; }
  bool has_slices() const { return next_.index < next_.count; }
  Slice take_slice() { return {next_.index++, next_.count}; }
  // What the slices have produced so far. It is created on first use, and again after a restart.
  template <typename State, typename... Arguments>
  State& result(Arguments&&... arguments) {
    if (!result_) result_ = std::make_unique<State>(std::forward<Arguments>(arguments)...);
    return static_cast<State&>(*result_);
  }
  void restart();

  // Each run ends with one of these. pause() returns kAgain.
  Outcome pause(Call& call);
  void finish(Call& call);

  bool holds_locks() const override { return locked_; }
  BulkWriter* bulk_writer() override { return result_ ? result_->bulk_writer() : nullptr; }
  HeldBytes held_bytes() const override { return result_ ? result_->held_bytes() : HeldBytes(); }

 private:
  static unsigned shrink_bits(const Call& call);
  static void shrink_slices(Call& call);
  bool lock(Evaluation& evaluation, const SlicedInput& input);
  bool follow_sources(Call& call, const SlicedInput& input);

  SourceGuard sources_;
  bool locked_ = false;
  bool ready_ = false;
  bool paused_ = false;
  unsigned shrink_bits_ = 0;  // slices have been halved so many times
  Slice next_;
  std::unique_ptr<CommandState> result_;
};

// Replies the sum of `count` over all slices, but at most `limit` unless that is 0.
Outcome reply_sliced_count(Call& call, const SlicedInput& input, uint64_t limit,
                           absl::FunctionRef<uint64_t(Slice)> count);

// A reply that is written over several runs.
class SlicedReply : public CommandState {
 public:
  // Moves what `write` replies to the end of this reply. False: it exceeds the client's limit and has stopped
  // growing, so a read should send() it now.
  bool append(Call& call, absl::FunctionRef<void()> write);
  // Call it after replying the header.
  void send(Call& call);
  // Replies the header of an array of `items`, and sends.
  void send_array(Call& call);
  bool over_limit() const { return over_limit_; }
  HeldBytes held_bytes() const override { return {.working = working_bytes, .reply = bytes_}; }

  uint64_t items = 0;          // for the header; the command counts them
  uint64_t working_bytes = 0;  // what a derived class keeps besides the reply

 private:
  std::vector<std::string> pieces_;
  size_t bytes_ = 0;
  bool over_limit_ = false;
};

}  // namespace capstan
