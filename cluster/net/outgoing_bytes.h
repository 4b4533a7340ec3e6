// The bytes that wait to be sent to one node, in order. Small messages are written into one contiguous tail. Large
// buffers precede it as shared pieces, so they pass from a log to the links of all nodes without a copy.
// Not thread-safe.
#pragma once

#include <list>

#include "base/shared_bytes.h"
#include "resp/output_buffer.h"

namespace capstan::cluster {

class OutgoingBytes {
 public:
  // Append to it. The other methods may take its content away, so no deferred header may be open across them.
  resp::OutputBuffer& tail() { return tail_; }
  // Appends a RESP bulk string.
  void append_bulk(const SharedBytes& bytes);
  // Appends the content of `other`, and empties that.
  void take_all(OutgoingBytes& other);
  // Appends the first `bytes` bytes to `out`, and drops them. Precondition: bytes ≤ size().
  void move_front(size_t bytes, resp::OutputBuffer& out);
  void clear();

  size_t size() const { return piece_bytes_ + tail_.size(); }
  bool empty() const { return size() == 0; }
  // Without the pieces, which SharedBytes::total_bytes() counts.
  size_t memory_bytes() const { return tail_.capacity(); }

 private:
  void seal_tail();

  std::list<SharedBytes> pieces_;
  size_t piece_bytes_ = 0;
  resp::OutputBuffer tail_;
};

// Appends the content of `from`, and empties that. If `to` is empty, nothing is copied.
inline void move_bytes(resp::OutputBuffer& from, resp::OutputBuffer& to) {
  if (from.empty()) return;
  if (to.empty()) return std::swap(from, to);
  to.append(from.view());
  from.clear();
}

}  // namespace capstan::cluster
