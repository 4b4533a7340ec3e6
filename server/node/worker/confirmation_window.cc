#include "server/node/worker/confirmation_window.h"

#include <utility>

namespace capstan {

bool ConfirmationWindow::publication_waits(uint64_t position) const {
  return silent_ticks_ < kStuckTicks && position > confirmed_ + (silent_ticks_ < kLaggingTicks ? 0 : kWindowBytes);
}

void ConfirmationWindow::await_publication(PendingDelivery& delivery) {
  if (publication_waits(sent_)) publications_.push_back({sent_, await_confirmation(delivery)});
}

void ConfirmationWindow::await_subscription(PendingDelivery& delivery) {
  if (subscription_waits(sent_)) subscriptions_.push_back({sent_, await_confirmation(delivery)});
}

void ConfirmationWindow::confirm(uint64_t position) {
  if (position <= confirmed_ || position > sent_) return;
  confirmed_ = position;
  silent_ticks_ = 0;
  release();
}

void ConfirmationWindow::tick() {
  if (backlog() == 0 || silent_ticks_ == kStuckTicks) return;
  ++silent_ticks_;
  release();
}

// A delivery that ends may publish again.
void ConfirmationWindow::release() {
  const auto end_first = [](std::deque<Waiter>& waiters) {
    const PendingDelivery delivery = std::move(waiters.front().delivery);
    waiters.pop_front();
    delivery->confirm();
  };
  while (!publications_.empty() && !publication_waits(publications_.front().position)) end_first(publications_);
  while (!subscriptions_.empty() && !subscription_waits(subscriptions_.front().position)) end_first(subscriptions_);
}

}  // namespace capstan
