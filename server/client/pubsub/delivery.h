// Tracks a publication or a subscription until every worker and node that it concerns has confirmed it. Only the worker
// that created it may use it.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>

namespace capstan {

struct Delivery {
  unsigned awaited = 0;  // confirmations
  size_t receivers = 0;
  bool done = false;
  std::move_only_function<void(size_t receivers)> on_done;

  void confirm(size_t more_receivers = 0) {
    receivers += more_receivers;
    if (--awaited > 0) return;
    done = true;
    if (on_done) on_done(receivers);
  }
};

// nullptr: there is nothing to wait for. Otherwise the delivery ends after the call that returned it.
using PendingDelivery = std::shared_ptr<Delivery>;

// With `pending`, the final number of receivers is the one that the delivery ends with.
struct Published {
  size_t receivers = 0;
  PendingDelivery pending;
};

// Adds a confirmation to wait for, and creates the delivery for the first.
inline const PendingDelivery& await_confirmation(PendingDelivery& delivery) {
  if (!delivery) delivery = std::make_shared<Delivery>();
  ++delivery->awaited;
  return delivery;
}

}  // namespace capstan
