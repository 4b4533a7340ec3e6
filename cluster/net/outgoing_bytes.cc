#include "cluster/net/outgoing_bytes.h"

#include <string>
#include <utility>

namespace capstan::cluster {

void OutgoingBytes::seal_tail() {
  if (tail_.empty()) return;
  piece_bytes_ += tail_.size();
  pieces_.push_back(SharedBytes::adopt(std::exchange(tail_, {})));
}

void OutgoingBytes::append_bulk(const SharedBytes& bytes) {
  tail_.append("$" + std::to_string(bytes.size()) + "\r\n");
  seal_tail();
  pieces_.push_back(bytes);
  piece_bytes_ += bytes.size();
  tail_.append("\r\n");
}

// A large tail becomes a piece, so it is never copied to grow, and is freed as soon as it has been sent.
void OutgoingBytes::take_all(OutgoingBytes& other) {
  if (other.tail_.size() >= kLargeBytes) other.seal_tail();
  if (!other.pieces_.empty() || tail_.size() >= kLargeBytes) [[unlikely]] {
    seal_tail();
    pieces_.splice(pieces_.end(), other.pieces_);
    piece_bytes_ += std::exchange(other.piece_bytes_, 0);
  }
  move_bytes(other.tail_, tail_);
}

void OutgoingBytes::move_front(size_t bytes, resp::OutputBuffer& out) {
  while (bytes > 0 && !pieces_.empty()) {
    SharedBytes& piece = pieces_.front();
    const std::string_view moved = piece.view().substr(0, bytes);
    out.append(moved);
    bytes -= moved.size();
    piece_bytes_ -= moved.size();
    piece = piece.slice(piece.view().substr(moved.size()));
    if (piece.empty()) pieces_.pop_front();
  }
  if (bytes == tail_.size()) return move_bytes(tail_, out);
  out.append(tail_.view().substr(0, bytes));
  tail_.consume(bytes);
}

void OutgoingBytes::clear() {
  pieces_.clear();
  piece_bytes_ = 0;
  tail_.clear();
}

}  // namespace capstan::cluster
