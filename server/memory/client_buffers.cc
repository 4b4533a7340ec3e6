#include "server/memory/client_buffers.h"

#include <utility>

namespace capstan {
namespace {

// A negative change wraps around.
void add_change(std::atomic<uint64_t>& sum, uint64_t change) {
  if (change != 0) sum.fetch_add(change, std::memory_order_relaxed);
}

}  // namespace

bool ClientBuffers::counts(const Use& use) const {
  return use.idle_ticks < kSlowTicks || (use.silent_ticks < kStalledTicks && is_crowded_besides(use.buffered));
}

void ClientBuffers::recount(Use& use) {
  if (use.is_waiting || use.submitted != 0) use.idle_ticks = use.silent_ticks = 0;
  const uint64_t counted = counts(use) ? use.buffered + use.submitted : 0;
  const uint64_t waiting = use.is_waiting ? use.buffered : 0;
  const uint64_t slow = counted == 0 && use.silent_ticks < kStalledTicks ? use.buffered : 0;
  add_change(node_.bytes, counted - use.counted);
  add_change(node_.slow_bytes, slow - std::exchange(use.slow, slow));
  add_change(node_.holders, uint64_t{counted != 0} - uint64_t{use.counted != 0});
  add_change(node_.waiting_bytes, waiting - use.waiting);
  counted_ += counted - std::exchange(use.counted, counted);
  waiting_ += waiting - std::exchange(use.waiting, waiting);
}

void ClientBuffers::erase_if_unused(Uses::iterator use) {
  if (use->second.buffered + use->second.submitted == 0 && !use->second.is_waiting) uses_.erase(use);
}

void ClientBuffers::set(uint64_t client, size_t buffered, size_t submitted) {
  if (buffered + submitted == 0 && !uses_.contains(client)) return;
  const auto found = uses_.try_emplace(client).first;
  Use& use = found->second;
  const uint64_t change = buffered + submitted - use.buffered - use.submitted;
  all_ += change;
  add_change(node_.all_bytes, change);
  use.buffered = buffered;
  use.submitted = submitted;
  recount(use);
  erase_if_unused(found);
}

void ClientBuffers::set_waiting(uint64_t client, bool is_waiting) {
  const auto found = uses_.try_emplace(client).first;
  found->second.is_waiting = is_waiting;
  recount(found->second);
  erase_if_unused(found);
}

void ClientBuffers::note_transfer(uint64_t client, size_t bytes) {
  const auto found = uses_.find(client);
  if (found == uses_.end() || bytes == 0) return;
  Use& use = found->second;
  use.silent_ticks = 0;
  use.transferred += bytes;
  if (use.transferred < step_bytes_) return;
  use.transferred = 0;
  use.idle_ticks = 0;
  recount(use);
}

void ClientBuffers::tick(uint64_t crowded_bytes) {
  crowded_bytes_ = crowded_bytes;
  for (auto& [client, use] : uses_) {
    ++use.silent_ticks;
    if (++use.idle_ticks % kSlowTicks == 0) use.transferred = 0;
    recount(use);
  }
}

uint64_t ClientBuffers::counted_bytes(uint64_t client) const {
  const auto found = uses_.find(client);
  return found != uses_.end() ? found->second.counted : 0;
}

ShareState ClientBuffers::state_for(uint64_t client) const {
  const uint64_t holders = node_.holders.load(std::memory_order_relaxed);
  return {limit_, node_.bytes.load(std::memory_order_relaxed), holders - (counted_bytes(client) != 0 ? 1 : 0)};
}

}  // namespace capstan
