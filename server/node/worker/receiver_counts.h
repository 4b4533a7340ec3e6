// The two ends of the count of a publication's receivers on another node. With each confirmation, that node reports one
// varint for each publication that it has delivered since its last report. Both ends start anew with each link.
#pragma once

#include <deque>
#include <string>
#include <string_view>

#include "server/client/pubsub/delivery.h"

namespace capstan {

// At the sender. A delivery starts with the number of subscribers that the node has announced, and a report corrects
// it. So that estimate stays if the delivery stops waiting for a slow node, or if the node's release reports nothing.
class AwaitedCounts {
 public:
  // Call it for every publication.
  void note_sent() { ++sent_; }
  // The delivery's receivers include `estimate` for the last publication, which ends at `position` of the window.
  void await(const PendingDelivery& delivery, size_t estimate, uint64_t position);
  void take_report(uint64_t position, std::string_view report);
  // The unconfirmed publications count as missed.
  void link_lost();

 private:
  struct Awaited {
    uint64_t number;
    uint64_t position;
    size_t estimate;
    PendingDelivery delivery;
  };

  void correct_first(size_t receivers);

  uint64_t sent_ = 0;
  uint64_t reported_ = 0;
  std::deque<Awaited> awaited_;
};

// At the receiver.
class UnreportedCounts {
 public:
  void add(Published published);
  std::string take_report();

 private:
  std::deque<Published> unreported_;
};

}  // namespace capstan
