// Measures how long a connection's requests wait for each other in a way that the order `key` would avoid: while both
// STRONG and weak ones are unanswered, or weak ones are queued. LOCAL reads wait for neither. Belongs to the
// connection.
#pragma once

#include <cstdint>
#include <utility>

#include "server/client/pipeline/order_rule.h"

namespace capstan {

class OrderWaits {
 public:
  // Both return whether to call lap_ns().
  bool add(const RequestStep& step) { return count(step, 1); }
  bool remove(const RequestStep& step) { return count(step, -1); }

  // Returns the time that was lost since the last call.
  int64_t lap_ns(int64_t now_ns, bool orders_by_key, bool has_queue) {
    const bool waits = !orders_by_key && weak_ > 0 && (strong_ > 0 || has_queue);
    const int64_t since_ns = std::exchange(since_ns_, waits ? now_ns : 0);
    return since_ns != 0 ? now_ns - since_ns : 0;
  }
  bool may_wait(bool has_queue) const { return since_ns_ != 0 || strong_ > 0 || has_queue; }

 private:
  bool count(const RequestStep& step, int change) {
    if (step.is_strong()) strong_ += change;
    if (step.is_weak() && !step.is_plain_local_read()) weak_ += change;
    return weak_ > 0 || since_ns_ != 0;
  }

  int strong_ = 0;  // unanswered requests
  int weak_ = 0;
  int64_t since_ns_ = 0;
};

}  // namespace capstan
