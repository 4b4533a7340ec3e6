// Flow control for the publish/subscribe messages to one other node. A position counts the bytes sent to it, and the
// node confirms positions. Commands wait for their confirmation, depending on how long the node has confirmed nothing:
//
//   less than a second    publications and subscriptions wait
//   up to five seconds    only publications beyond the window wait
//   longer                nothing waits, and publications beyond the window are not sent
//
// Time is counted in ticks, so that a pause of this node is not held against the other.
#pragma once

#include <cstdint>
#include <deque>

#include "server/client/pubsub/delivery.h"

namespace capstan {

class ConfirmationWindow {
 public:
  static constexpr uint64_t kWindowBytes = 4 << 20;
  // For publications that nobody waits for, such as those of expiring keys.
  static constexpr uint64_t kMaxBacklogBytes = 64 << 20;
  static constexpr unsigned kLaggingTicks = 10;
  static constexpr unsigned kStuckTicks = 50;

  uint64_t sent() const { return sent_; }
  uint64_t confirmed() const { return confirmed_; }
  void add_sent(size_t bytes) { sent_ += bytes; }
  bool has_room() const { return backlog() <= (silent_ticks_ < kStuckTicks ? kMaxBacklogBytes : kWindowBytes); }

  // These make the delivery wait until all that has been sent so far is confirmed.
  void await_publication(PendingDelivery& delivery);
  void await_subscription(PendingDelivery& delivery);

  void confirm(uint64_t position);
  // Ten times a second.
  void tick();

 private:
  struct Waiter {
    uint64_t position;
    PendingDelivery delivery;
  };

  uint64_t backlog() const { return sent_ - confirmed_; }
  bool publication_waits(uint64_t position) const;
  bool subscription_waits(uint64_t position) const { return position > confirmed_ && silent_ticks_ < kLaggingTicks; }
  void release();

  uint64_t sent_ = 0;
  uint64_t confirmed_ = 0;
  unsigned silent_ticks_ = 0;
  std::deque<Waiter> publications_;
  std::deque<Waiter> subscriptions_;
};

}  // namespace capstan
