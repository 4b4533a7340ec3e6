// The messages that wait for one link's socket, in two lanes (link.h). Not thread-safe.
#pragma once

#include <string_view>

#include "cluster/net/outgoing_bytes.h"
#include "resp/output_buffer.h"

namespace capstan::cluster {

// Whole messages for one node.
struct Lanes {
  resp::OutputBuffer urgent;
  OutgoingBytes ordered;

  size_t size() const { return urgent.size() + ordered.size(); }
  size_t memory_bytes() const { return urgent.capacity() + ordered.memory_bytes(); }
  void clear() {
    urgent.clear();
    ordered.clear();
  }
};

class SendQueue {
 public:
  // At 1 Gbit/s an urgent message waits 1 ms for a piece.
  static constexpr size_t kPartBytes = size_t{128} << 10;
  static constexpr std::string_view kPartMessage = "part";

  // Empties `messages`. They count as one frame.
  void add(Lanes& messages);
  // Moves all urgent messages to the empty `output`, and then the ordered ones or a piece of them.
  void take(resp::OutputBuffer& output);
  // So many of the bytes that were taken have not reached the socket yet.
  void set_unsent(size_t bytes);

  size_t size() const { return unsent_ + lanes_.size(); }
  size_t memory_bytes() const { return lanes_.memory_bytes(); }
  // The largest frame does not count, so that one message may be larger than the limit.
  bool exceeds(size_t limit) const { return size() > limit + largest_frame_bytes_; }
  bool sends_bulk() const { return in_parts_ > 0 || unsent_ > 0; }

 private:
  Lanes lanes_;
  size_t unsent_ = 0;
  size_t in_parts_ = 0;             // so much at the front of the ordered lane leaves in parts
  size_t largest_frame_bytes_ = 0;  // since the queue was last empty
};

}  // namespace capstan::cluster
