#include "cluster/net/send_queue.h"

#include <algorithm>

#include "resp/writer.h"

namespace capstan::cluster {
namespace {

void move_bytes(resp::OutputBuffer& from, resp::OutputBuffer& to) {
  if (from.empty()) return;
  if (to.empty()) return std::swap(from, to);
  to.append(from.view());
  from.clear();
}

}  // namespace

void SendQueue::add(Lanes& messages) {
  largest_frame_bytes_ = std::max(largest_frame_bytes_, messages.ordered.size());
  move_bytes(messages.urgent, lanes_.urgent);
  move_bytes(messages.ordered, lanes_.ordered);
}

void SendQueue::take(resp::OutputBuffer& output) {
  move_bytes(lanes_.urgent, output);
  if (in_parts_ == 0 && lanes_.ordered.size() > kPartBytes) in_parts_ = lanes_.ordered.size();
  if (in_parts_ == 0) return move_bytes(lanes_.ordered, output);
  const size_t bytes = std::min(in_parts_, kPartBytes);
  resp::Writer writer(output, resp::Protocol::kResp2);
  writer.array(2);
  writer.bulk(kPartMessage);
  writer.bulk(lanes_.ordered.view().substr(0, bytes));
  lanes_.ordered.consume(bytes);
  in_parts_ -= bytes;
}

void SendQueue::set_unsent(size_t bytes) {
  unsent_ = bytes;
  if (size() == 0) largest_frame_bytes_ = 0;
}

}  // namespace capstan::cluster
