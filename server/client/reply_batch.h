// Keeps back the replies to requests that arrived together until all of them are answered, so that they leave together,
// as on Redis. Most clients send a new request for each reply. Replies that left one shard at a time would make their
// batches ever smaller, and every batch costs a packet to each node that it involves. Belongs to the connection.
#pragma once

#include <cstdint>
#include <utility>

#include "server/execution/timer.h"

namespace capstan {

class ReplyBatch {
 public:
  explicit ReplyBatch(TimerQueue& timers) : timer_(timers) {}

  void note_input() { has_new_input_ = true; }
  // Whether the next request that has to wait for its reply begins a batch.
  bool take_new_input() { return std::exchange(has_new_input_, false); }

  // A position counts the bytes that the connection has ever put out.
  void keep_from(uint64_t position) {
    kept_from_ = position;
    timer_.stop();
  }
  void release() { keep_from(kNothingKept); }
  bool keeps_replies() const { return kept_from_ != kNothingKept; }
  uint64_t kept_from() const { return kept_from_; }

  // Releases the replies and calls `send`, if the batch is still incomplete after 100 ms.
  template <typename Send>
  void limit_wait(Send send) {
    constexpr int64_t kLongestMs = 100;
    if (timer_.is_pending()) return;
    timer_.start(kLongestMs, [this, send] {
      release();
      send();
    });
  }

 private:
  static constexpr uint64_t kNothingKept = UINT64_MAX;

  Timer timer_;
  uint64_t kept_from_ = kNothingKept;
  bool has_new_input_ = false;
};

}  // namespace capstan
