#include "server/client/client_buffers.h"

#include <utility>

namespace capstan {

uint64_t ClientBuffers::buffered_bytes() const {
  uint64_t bytes = 0;
  for (const auto& [client, use] : uses_) bytes += use.buffered + use.submitted;
  return bytes;
}

void ClientBuffers::recount(Use& use) {
  if (use.read || use.submitted != 0) use.idle_ticks = 0;
  const uint64_t counted = use.idle_ticks < kSlowTicks ? share_.counted(use.buffered + use.submitted) : 0;
  const uint64_t waiting = use.read ? counted - share_.counted(use.submitted) : 0;
  if (node_sum_ != nullptr && counted != use.counted) *node_sum_ += counted - use.counted;
  counted_ += counted - std::exchange(use.counted, counted);
  waiting_ += waiting - std::exchange(use.waiting, waiting);
}

void ClientBuffers::set(uint64_t client, size_t buffered, size_t submitted) {
  if (buffered + submitted == 0 && !uses_.contains(client)) return;
  Use& use = uses_[client];
  use.buffered = buffered;
  use.submitted = submitted;
  recount(use);
  if (buffered + submitted == 0 && !use.read) uses_.erase(client);
}

void ClientBuffers::note_transfer(uint64_t client, size_t bytes) {
  const auto found = uses_.find(client);
  if (found == uses_.end()) return;
  Use& use = found->second;
  use.transferred += bytes;
  if (use.transferred < step_bytes_) return;
  use.transferred = 0;
  use.idle_ticks = 0;
  recount(use);
}

void ClientBuffers::tick() {
  if (++finisher_ticks_ >= kSlowTicks) finisher_ = 0;
  for (auto& [client, use] : uses_) {
    if (++use.idle_ticks % kSlowTicks == 0) use.transferred = 0;
    recount(use);
  }
}

void ClientBuffers::wait(uint64_t client, absl::AnyInvocable<void()> read) {
  Use& use = uses_[client];
  if (!std::exchange(use.read, std::move(read))) line_.push_back(client);
  recount(use);
}

void ClientBuffers::stop_waiting(uint64_t client) {
  end_turn(client);
  const auto found = uses_.find(client);
  if (found == uses_.end() || !std::exchange(found->second.read, nullptr)) return;
  std::erase(line_, client);
  set(client, found->second.buffered, found->second.submitted);
}

void ClientBuffers::resume(int64_t now_ms) {
  for (size_t left = line_.size(); left > 0 && has_resumable(now_ms); --left) {
    const uint64_t client = line_.front();
    line_.pop_front();
    last_turn_ms_ = now_ms;
    if (is_full()) {
      finisher_ = client;
      finisher_ticks_ = 0;
    }
    Use& use = uses_.at(client);
    auto read = std::exchange(use.read, nullptr);
    set(client, use.buffered, use.submitted);
    read();
  }
}

}  // namespace capstan
