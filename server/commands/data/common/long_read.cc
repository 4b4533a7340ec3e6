#include "server/commands/data/common/long_read.h"

#include <memory>
#include <utility>

#include "server/commands/data/common/sliced_command.h"

namespace capstan {
namespace {

struct LongRead final : CommandState {
  HeldBytes held_bytes() const override { return {.reply = reply.size()}; }

  SourceGuard source;
  SliceReadAhead read_ahead;
  resp::OutputBuffer reply;  // so far
  int64_t as_of_ms = 0;      // when the attempt began
  uint64_t done = 0;         // elements
};

bool has_begun_slices(const Call& call) { return dynamic_cast<LongRead*>(call.slicing_state()->get()) != nullptr; }

// Returns nullptr while a writer waits for the key.
LongRead* resume_long_read(Call& call, const KeyRef& key) {
  if (!has_begun_slices(call)) {
    auto read = std::make_unique<LongRead>();
    if (!read->source.lock(call.eval(), key)) return nullptr;
    *call.slicing_state() = std::move(read);
  }
  return static_cast<LongRead*>(call.slicing_state()->get());
}

// Returns how many elements it has written. Long ones end the slice early.
uint64_t write_slice(Call& call, const KeyRef& key, const ElementRun& slice, uint64_t max_bytes,
                     absl::FunctionRef<void(const Element&)> write) {
  if (slice.count == 0) return 0;
  uint64_t count = 0;
  uint64_t bytes = 0;
  call.eval().collections().walk_for_reply(key, slice.rank, slice.backwards, [&](const Element& element) {
    write(element);
    bytes += element.id.size() + element.value.size();
    return ++count < slice.count && bytes < max_bytes;
  });
  return count;
}

bool request_next_slice(Call& call, const KeyRef& key, const ElementRun& run, uint64_t done) {
  if (done >= run.count || call.state == nullptr || !call.eval().rows().reads_ahead()) return false;
  const ElementRun slice = run.part(done, kSliceBudget);
  return call.eval().collections().read_ahead(key, slice.lowest_rank(), slice.count);
}

// A transaction has to start again before it can pause, which only a very long read is worth.
uint64_t one_step_elements(const Call& call) {
  if (call.state != nullptr) return kSliceBudget;
  return call.bulk_threshold == 0 ? UINT64_MAX : std::max<uint64_t>(kSliceBudget, call.bulk_threshold);
}

bool runs_in_one_step(const Call& call, const ElementRun& run) {
  if (call.slicing_state() == nullptr) return true;
  if (*call.slicing_state() != nullptr && (has_begun_slices(call) || SlicedCommand::has_long_elements(call)))
    return false;
  return run.count <= one_step_elements(call);
}

// A slice predicts the reply's size, which saves copying. The prediction may be far too high, and spare room is not
// charged, so the room grows in bounded steps.
void reserve_for_slices(resp::OutputBuffer& reply, size_t slice_bytes, uint64_t slices) {
  constexpr size_t kMaxReservedBytes = size_t{64} << 20;
  const size_t needed = reply.size() + slice_bytes;
  if (needed <= reply.capacity() || needed >= kMaxReservedBytes) return;
  reply.reserve(std::min({reply.size() + slice_bytes * slices, 4 * needed, kMaxReservedBytes}) - reply.size());
}

void move_reply(resp::OutputBuffer& reply, resp::OutputBuffer& out) {
  if (out.empty()) {
    out = std::move(reply);
  } else {
    out.append(reply.view());
    reply.clear();
  }
}

}  // namespace

Outcome reply_elements(Call& call, const KeyRef& key, const ElementRun& run, absl::FunctionRef<void()> write_head,
                       absl::FunctionRef<void(const Element&)> write) {
  if (runs_in_one_step(call, run)) {
    if (call.state != nullptr && *call.state == nullptr && request_next_slice(call, key, run, 0)) {
      *call.state = std::make_unique<CommandState>();  // so that it fetches only once
      return Outcome::kFetch;
    }
    if (run.count > 1) SlicedCommand::limit_step(call);
    write_head();
    call.eval().collections().walk_for_reply(key, run.rank, run.backwards, run.count, write);
    return Outcome::kDone;
  }
  LongRead* const read = resume_long_read(call, key);
  if (read == nullptr || !is_ready_for_slices(call.eval(), key)) return Outcome::kAgain;
  if (read->read_ahead.must_wait([&] { return request_next_slice(call, key, run, read->done); }))
    return Outcome::kFetch;
  resp::OutputBuffer& out = call.reply().out();
  const size_t before = out.size();
  if (read->source.begins_attempt(call.eval().keys().digest(key))) {
    read->reply.clear();
    read->done = 0;
    read->as_of_ms = call.eval().now_ms();
    write_head();
  }
  call.eval().collections().read_as_of(read->as_of_ms);
  const bool may_pause = read->source.may_pause();
  ElementRun slice = run.part(read->done, may_pause ? kSliceBudget : run.count);
  slice.count = write_slice(call, key, slice, may_pause ? kMaxStepBytes / 2 : UINT64_MAX, write);
  if (slice.count > 0) reserve_for_slices(read->reply, out.size() - before, (run.count - read->done) / slice.count + 1);
  read->done += slice.count;
  read->reply.append(out.view().substr(before));
  out.truncate(before);
  if (read->done < run.count && !call.reply().over_limit(read->reply.size())) {
    read->source.pause(call.eval());
    return Outcome::kAgain;
  }
  read->source.finish(call.eval());
  move_reply(read->reply, out);
  return Outcome::kDone;
}

}  // namespace capstan
