#include "server/commands/data/common/sliced_command.h"

#include <algorithm>

#include "server/eval/bulk_format.h"
#include "server/process/memory_use.h"
#include "server/table/request_guard.h"

namespace capstan {
namespace {

// Every slice reads a small or decoded source whole. Slices grow to match, which keeps the total linear.
uint64_t plan_slices(Call& call, const SlicedInput& input) {
  const bool has_long_elements = SlicedCommand::has_long_elements(call);
  if (call.bulk_threshold == 0 || input.work <= (has_long_elements ? 1 : call.bulk_threshold)) return 1;
  const uint64_t intended = SlicedCommand::slice_elements(call);
  uint64_t overhead = 0;
  for (const auto& [key, size] : input.sources)
    overhead += 1 + (call.eval().keys().is_decoded(key) ? size : std::min(size, intended / 8));
  return std::max<uint64_t>(input.work / std::max(intended, overhead), has_long_elements ? 2 : 1);
}

// A low limit is often reached within a few elements, which needs neither locks nor further runs.
bool reaches_limit_in_sample(const SlicedInput& input, uint64_t limit, absl::FunctionRef<uint64_t(Slice)> count) {
  constexpr uint64_t kMaxLookups = 4096;
  const uint64_t lookups = (4 * std::min(limit, kMaxLookups) + 16) * input.sources.size();
  return lookups <= kMaxLookups && input.work / lookups > 1 && count({0, input.work / lookups}) >= limit;
}

struct SlicedCount final : CommandState {
  uint64_t sum = 0;
};

}  // namespace

void for_each_in_slice(Call& call, const KeyRef& key, Slice slice, absl::FunctionRef<void(const Element&)> visit) {
  if (slice.count == 1) return call.eval().collections().for_each(key, visit);
  const uint64_t width = UINT64_MAX / slice.count;
  const uint64_t first = slice.index * width;
  call.eval().collections().for_each_hashed(key, first, slice.index + 1 == slice.count ? UINT64_MAX : first + width - 1,
                                            visit);
}

RankRange part_of(RankRange ranks, Slice slice) {
  const uint64_t width = (ranks.count + slice.count - 1) / slice.count;
  const uint64_t skipped = std::min(slice.index * width, ranks.count);
  return {ranks.first + skipped, std::min(width, ranks.count - skipped)};
}

void for_each_in_slice(Call& call, const KeyRef& key, RankRange ranks, Slice slice,
                       absl::FunctionRef<void(const Element&)> visit) {
  for_each_of_run(call, key, {ranks.first, ranks.count}, slice, visit);
}

void for_each_of_run(Call& call, const KeyRef& key, const ElementRun& run, Slice slice,
                     absl::FunctionRef<void(const Element&)> visit) {
  const RankRange part = part_of({0, run.count}, slice);
  visit_run(call, key, run.part(part.first, part.count), visit);
}

unsigned SlicedCommand::shrink_bits(const Call& call) {
  const std::unique_ptr<CommandState>* const state = call.slicing_state();
  const auto* const command = state != nullptr && *state ? dynamic_cast<const SlicedCommand*>(state->get()) : nullptr;
  return command != nullptr ? command->shrink_bits_ : 0;
}

uint64_t SlicedCommand::slice_elements(const Call& call) {
  return std::max<uint64_t>(bulk_chunk_elements(call.bulk_threshold) >> shrink_bits(call), 1);
}

uint64_t SlicedCommand::threshold(Call& call) {
  if (has_long_elements(call)) return 1;
  limit_step(call);
  return call.bulk_threshold;
}

void SlicedCommand::limit_step(Call& call) {
  RequestGuard* const guard = RequestGuard::current();
  if (guard == nullptr || call.slicing_state() == nullptr || call.bulk_threshold == 0) return;
  if (CommandState* const state = call.slicing_state()->get()) {
    // A blocking command that has waited must be served in this run.
    if (dynamic_cast<Awaited*>(state) != nullptr || (has_long_elements(call) && slice_elements(call) == 1)) return;
  }
  guard->limit_step(kMaxStepBytes, shrink_slices);
}

// The sizes of elements are unknown until they are read, and may differ widely. So the work starts again with an eighth
// of the elements in a slice, which happens at most four times.
void SlicedCommand::shrink_slices(Call& call) {
  std::unique_ptr<CommandState>& state = *call.slicing_state();
  if (dynamic_cast<SlicedCommand*>(state.get()) == nullptr) state = std::make_unique<SlicedCommand>();
  auto& command = static_cast<SlicedCommand&>(*state);
  command.shrink_bits_ += 3;
  command.restart();
}

SlicedCommand* SlicedCommand::resume(Call& call, const SlicedInput& input) {
  if (call.slicing_state() == nullptr) return nullptr;
  if (*call.slicing_state() == nullptr) {
    if (plan_slices(call, input) == 1) {
      if (input.work > 1) limit_step(call);
      return nullptr;
    }
    // It takes no lock yet, so that writers which waited for the previous command go first.
    *call.slicing_state() = std::make_unique<SlicedCommand>();
    return static_cast<SlicedCommand*>(call.slicing_state()->get());
  }
  auto* const command = dynamic_cast<SlicedCommand*>(call.slicing_state()->get());
  if (command == nullptr) return nullptr;  // a blocking command that has waited must be served in this run
  if (!std::exchange(command->paused_, false)) command->restart();  // the last run was cut short or discarded
  command->ready_ = command->locked_ || command->lock(call.eval(), input);
  if (!command->ready_) return command;
  if (!command->follow_sources(call, input)) return nullptr;
  limit_step(call);
  return command;
}

// Sources beyond kMaxLocks rely on the digest alone.
bool SlicedCommand::lock(Evaluation& evaluation, const SlicedInput& input) {
  constexpr size_t kMaxLocks = 256;
  for (size_t i = 0; i < std::min(input.sources.size(), kMaxLocks); ++i) {
    if (!sources_.lock(evaluation, input.sources[i].key)) return false;
  }
  return locked_ = true;
}

// False: slicing is given up.
bool SlicedCommand::follow_sources(Call& call, const SlicedInput& input) {
  uint64_t digest = input.variant;
  for (const SlicedInput::Source& source : input.sources) {
    digest = mix64(digest, call.eval().keys().digest(source.key));
    ready_ &= is_ready_for_slices(call.eval(), source.key);
  }
  if (sources_.begins_attempt(digest)) restart();
  if (next_.index == 0) next_.count = sources_.may_pause() ? plan_slices(call, input) : 1;
  return next_.count > 1;
}

void SlicedCommand::restart() {
  next_.index = 0;
  sources_.discard_fixes();
  result_.reset();
}

Outcome SlicedCommand::pause(Call& call) {
  sources_.pause(call.eval());
  paused_ = true;
  return Outcome::kAgain;
}

void SlicedCommand::finish(Call& call) {
  if (RequestGuard* const guard = RequestGuard::current()) guard->lift_step_limit();
  sources_.finish(call.eval());
}

Outcome reply_sliced_count(Call& call, const SlicedInput& input, uint64_t limit,
                           absl::FunctionRef<uint64_t(Slice)> count) {
  if (limit == 0) limit = UINT64_MAX;
  uint64_t sum = 0;
  const bool first_run = call.slicing_state() == nullptr || *call.slicing_state() == nullptr;
  if (first_run && reaches_limit_in_sample(input, limit, count)) {
    sum = limit;
  } else if (SlicedCommand* const command = SlicedCommand::resume(call, input)) {
    if (!command->is_ready()) return command->pause(call);
    sum = command->result<SlicedCount>().sum += count(command->take_slice());
    if (command->has_slices() && sum < limit) return command->pause(call);
    command->finish(call);
  } else {
    const auto settled = [&call](const SlicedInput::Source& source) {
      return call.eval().keys().is_applied(source.key);
    };
    const bool may_stop_early = limit < input.work && std::all_of(input.sources.begin(), input.sources.end(), settled);
    for (Slice slice{0, may_stop_early ? plan_slices(call, input) : 1}; slice.index < slice.count && sum < limit;
         ++slice.index)
      sum += count(slice);
  }
  call.reply().integer(static_cast<int64_t>(std::min(sum, limit)));
  return Outcome::kDone;
}

bool SlicedReply::append(Call& call, absl::FunctionRef<void()> write) {
  resp::OutputBuffer& out = call.reply().out();
  const size_t before = out.size();
  write();
  if (!over_limit_) bytes_ += pieces_.emplace_back(out.view().substr(before)).size();
  out.truncate(before);
  over_limit_ = call.reply().over_limit(bytes_);
  return !over_limit_;
}

void SlicedReply::send_array(Call& call) {
  call.reply().array(items);
  send(call);
}

void SlicedReply::send(Call& call) {
  resp::OutputBuffer& out = call.reply().out();
  out.reserve(bytes_);
  for (std::string& piece : pieces_) {
    out.append(piece);
    std::string().swap(piece);
  }
  // The reply will be copied again, and the allocator would keep the pages of the pieces meanwhile.
  constexpr uint64_t kPurgedBytes = 32 << 20;
  if (std::exchange(bytes_, 0) >= kPurgedBytes) purge_memory();
}

}  // namespace capstan
