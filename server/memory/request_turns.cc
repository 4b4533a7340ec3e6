#include "server/memory/request_turns.h"

#include <algorithm>
#include <utility>

namespace capstan {

void RequestTurns::configure(uint64_t limit, size_t step_bytes, unsigned workers) {
  buffers_.configure(limit, step_bytes);
  worker_part_ = limit / workers;
}

// Without a finisher, the buffers of waiting clients are left out, so that one of them becomes the finisher. A worker
// whose clients hold little gets more room, because a busy worker is the first to see that memory has been freed.
ShareState RequestTurns::state_for_turns() const {
  ShareState share = buffers_.state_for(0);
  if (finisher_ == 0) share.used -= std::min(share.used, buffers_.waiting_bytes());
  if (finisher_ == 0 && buffers_.active_bytes() < worker_part_) share.used -= std::min(share.used, share.limit);
  return share;
}

// The finishers of several workers must not all grow at once. So a large one waits while the clients that are being
// read or served fill the share, but no other client of its worker takes its place.
bool RequestTurns::may_finish() const {
  const uint64_t own = buffers_.counted_bytes(finisher_);
  const uint64_t besides = buffers_.waiting_bytes() + (reads_.contains(finisher_) ? 0 : own);
  const ShareState share = buffers_.state_for(finisher_);
  return own < worker_part_ || share.used < besides + share.limit;
}

bool RequestTurns::admit(uint64_t client, uint64_t wanted, int64_t now_ms, std::move_only_function<void()> read) {
  const ShareState share = buffers_.state_for(client);
  if (wanted <= kFreeBytes || (client == finisher_ && may_finish()) || turns_.admit(client, wanted, share, now_ms)) {
    stop_waiting(client);
    return true;
  }
  reads_[client] = std::move(read);
  buffers_.set_waiting(client, true);
  return false;
}

void RequestTurns::stop_waiting(uint64_t client) {
  if (reads_.erase(client) == 0) return;
  turns_.leave(client);
  buffers_.set_waiting(client, false);
}

void RequestTurns::remove(uint64_t client) {
  end_turn(client);
  stop_waiting(client);
  buffers_.set(client, 0);
}

void RequestTurns::read(uint64_t client) {
  std::move_only_function<void()> receive = std::move(reads_.at(client));
  stop_waiting(client);
  receive();
}

int64_t RequestTurns::next_turn_ms() const {
  if (reads_.empty()) return INT64_MAX;
  return reads_.contains(finisher_) && may_finish() ? 0 : turns_.next_turn_ms(state_for_turns());
}

void RequestTurns::resume(int64_t now_ms) {
  if (reads_.empty()) return;
  const auto give_turn = [this](uint64_t client) {
    const ShareState share = buffers_.state_for(client);
    if (finisher_ == 0 && share.is_full() && turns_.line().wanted_by(client) >= share.fair_part()) {
      finisher_ = client;
      finisher_ticks_ = 0;
    }
    read(client);
  };
  if (reads_.contains(finisher_) && may_finish()) read(finisher_);
  turns_.resume([this] { return state_for_turns(); }, now_ms, give_turn);
}

// A slow finisher loses its turn. One that is too small to be counted gets as long to prove that it is not slow.
void RequestTurns::tick(uint64_t crowded_bytes) {
  constexpr unsigned kFirstTicks = 3;
  buffers_.tick(crowded_bytes);
  if (++finisher_ticks_ >= kFirstTicks && buffers_.counted_bytes(finisher_) == 0) finisher_ = 0;
}

}  // namespace capstan
