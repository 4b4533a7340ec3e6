#include "cluster/net/send_queue.h"

#include <algorithm>
#include <string>

#include "resp/writer.h"

namespace capstan::cluster {

void SendQueue::add(Lanes& messages) {
  largest_frame_bytes_ = std::max(largest_frame_bytes_, messages.ordered.size());
  move_bytes(messages.urgent, lanes_.urgent);
  lanes_.ordered.take_all(messages.ordered);
}

void SendQueue::take(resp::OutputBuffer& output) {
  move_bytes(lanes_.urgent, output);
  if (in_parts_ == 0 && lanes_.ordered.size() > kPartBytes) in_parts_ = lanes_.ordered.size();
  if (in_parts_ == 0) return lanes_.ordered.move_front(lanes_.ordered.size(), output);
  const size_t bytes = std::min(in_parts_, kPartBytes);
  resp::Writer writer(output, resp::Protocol::kResp2);
  writer.array(2);
  writer.bulk(kPartMessage);
  writer.raw("$" + std::to_string(bytes) + "\r\n");
  output.reserve(bytes + 2);
  lanes_.ordered.move_front(bytes, output);
  writer.raw("\r\n");
  in_parts_ -= bytes;
}

void SendQueue::set_unsent(size_t bytes) {
  unsent_ = bytes;
  if (size() == 0) largest_frame_bytes_ = 0;
}

}  // namespace capstan::cluster
