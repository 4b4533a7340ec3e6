#include "server/node/worker/receiver_counts.h"

#include <utility>

#include "base/bytes.h"

namespace capstan {

void AwaitedCounts::await(const PendingDelivery& delivery, size_t estimate, uint64_t position) {
  awaited_.push_back({sent_, position, estimate, delivery});
}

void AwaitedCounts::correct_first(size_t receivers) {
  const Awaited& first = awaited_.front();
  first.delivery->receivers = first.delivery->receivers - first.estimate + receivers;
  awaited_.pop_front();
}

void AwaitedCounts::take_report(uint64_t position, std::string_view report) {
  for (Decoder in(report); in.ok() && !in.done();) {
    const uint64_t receivers = in.varint();
    ++reported_;
    if (!awaited_.empty() && awaited_.front().number == reported_) correct_first(receivers);
  }
  while (!awaited_.empty() && awaited_.front().position <= position) awaited_.pop_front();
}

void AwaitedCounts::link_lost() {
  while (!awaited_.empty()) correct_first(0);
  sent_ = reported_ = 0;
}

void UnreportedCounts::add(Published published) { unreported_.push_back(std::move(published)); }

std::string UnreportedCounts::take_report() {
  std::string report;
  Encoder out(report);
  for (; !unreported_.empty(); unreported_.pop_front()) {
    const Published& first = unreported_.front();
    if (first.pending && !first.pending->done) break;
    out.varint(first.pending ? first.pending->receivers : first.receivers);
  }
  return report;
}

}  // namespace capstan
