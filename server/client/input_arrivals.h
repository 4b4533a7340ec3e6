// When the bytes in a connection's input buffer arrived, because a request's timeout counts from then. A pure value.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

namespace capstan {

class InputArrivals {
 public:
  struct Piece {
    size_t end;  // in the buffer
    int64_t arrived_ms;
  };

  // The connection has read `bytes` more, behind `held_bytes` that it has not processed.
  void add(size_t held_bytes, size_t bytes, int64_t now_ms) {
    constexpr int64_t kPrecisionMs = 50;
    constexpr size_t kMaxPieces = 256;
    if (backlog_bytes_ > 0) {
      backlog_bytes_ -= std::min(bytes, backlog_bytes_);
    } else if (held_bytes == 0 || now_ms - newest_ms_ >= kPrecisionMs) {
      if (held_bytes > 0 && older_.size() < kMaxPieces) older_.push_back({held_bytes, newest_ms_});
      newest_ms_ = now_ms;
    }
  }
  // The connection leaves input in the socket. That has arrived too, as far as the buffers of two sockets can hold it.
  void begin_backlog(size_t held_bytes, int64_t now_ms) {
    if (backlog_bytes_ > 0) return;
    add(held_bytes, 0, now_ms);
    backlog_bytes_ = 8 << 20;
  }
  bool has_backlog() const { return backlog_bytes_ > 0; }
  void end_backlog() { backlog_bytes_ = 0; }

  Piece oldest() const { return older_.empty() ? Piece{SIZE_MAX, newest_ms_} : older_.front(); }
  // `is_used_up`: the oldest piece has no complete request left. Returns whether to go on with the next one.
  bool consume(size_t bytes, bool is_used_up) {
    for (Piece& piece : older_) piece.end -= std::min(piece.end, bytes);
    const bool goes_on = is_used_up && !older_.empty();
    if (goes_on) older_.front().end = 0;
    std::erase_if(older_, [](const Piece& piece) { return piece.end == 0; });
    return goes_on;
  }

 private:
  std::vector<Piece> older_;
  int64_t newest_ms_ = 0;
  size_t backlog_bytes_ = 0;
};

}  // namespace capstan
