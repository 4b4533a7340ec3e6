#include "server/scripting/script_memory.h"

#include <algorithm>
#include <utility>

namespace capstan::scripting {

// Reservations get up to half of a request's memory, but there is always one. The pool gets the rest. On a small node
// nothing is left, so the pool adds a sixteenth.
void ScriptMemory::configure(uint64_t request_bytes, uint64_t script_bytes, unsigned workers) {
  constexpr uint64_t kMinUncheckedBytes = 4 << 20;
  const uint64_t reserved_bytes = std::max<uint64_t>(std::min(request_bytes, script_bytes), 1);
  const std::lock_guard lock(mutex_);
  max_reservations_ = std::max<uint64_t>(request_bytes / 2 / reserved_bytes, 1);
  pool_limit_ = std::max(request_bytes - max_reservations_ * reserved_bytes, request_bytes / 16);
  max_unchecked_bytes_ = std::max(pool_limit_ / workers, kMinUncheckedBytes);
  serve_line();
}

bool ScriptMemory::grow(Holder& holder, uint64_t bytes) {
  const std::lock_guard lock(mutex_);
  if (holder.state != State::kInPool) return holder.state == State::kReserved;
  pooled_bytes_ -= std::exchange(holder.pooled_bytes, 0);
  if (pooled_bytes_ + bytes <= pool_limit_) {
    holder.pooled_bytes = bytes;
    pooled_bytes_ += bytes;
    return true;
  }
  holder.state = State::kWaiting;
  line_.push_back(&holder);
  serve_line();
  return holder.state == State::kReserved;
}

void ScriptMemory::remove(Holder& holder) {
  const std::lock_guard lock(mutex_);
  pooled_bytes_ -= holder.pooled_bytes;
  if (holder.state == State::kWaiting) line_.remove(&holder);
  if (holder.state == State::kReserved) --reservations_;
  serve_line();
}

void ScriptMemory::serve_line() {
  for (; reservations_ < max_reservations_ && !line_.empty(); line_.pop_front()) {
    line_.front()->state = State::kReserved;
    ++reservations_;
  }
}

// It asks for an eighth more, so that a growing script rarely takes the mutex.
bool ScriptClaim::grow(ScriptMemory& node, uint64_t bytes) {
  if (bytes <= kFreeBytes || has_state(ScriptMemory::State::kReserved)) return true;
  if (!holder_) holder_.reset(new ScriptMemory::Holder{node.shared_from_this()});
  return bytes <= holder_->pooled_bytes || node.grow(*holder_, bytes + bytes / 8);
}

}  // namespace capstan::scripting
