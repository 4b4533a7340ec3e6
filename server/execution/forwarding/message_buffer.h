// The messages for one other node, in order. Consecutive items with the same type, target and head share one message:
//
//   <type> 1 <target> <head> <items>
//
// Belongs to the worker.
#pragma once

#include <string>
#include <string_view>

#include "cluster/net/outgoing_bytes.h"
#include "cluster/net/words.h"

namespace capstan {

class MessageBuffer {
 public:
  // Ends the open batch, so that whatever is appended follows its items.
  cluster::OutgoingBytes& outgoing() {
    if (!items_.empty()) end_batch();
    return messages_;
  }
  resp::OutputBuffer& messages() { return outgoing().tail(); }
  size_t memory_bytes() const { return messages_.memory_bytes() + items_.capacity(); }

  // Returns the encoder for one more item. `type` is a constant.
  template <typename WriteHead>
  Encoder add_item(std::string_view type, uint64_t target, WriteHead write_head) {
    next_head_.clear();
    Encoder head(next_head_);
    write_head(head);
    if (items_.size() >= kBatchBytes || type != type_ || target != target_ || next_head_ != head_) {
      if (!items_.empty()) end_batch();
      type_ = type;
      target_ = target;
      head_.swap(next_head_);
    }
    return Encoder(items_);
  }

 private:
  static constexpr size_t kBatchBytes = 16 << 10;

  void end_batch() {
    MessageWriter message(messages_.tail());
    message.word(type_);
    message.word("1");
    message.number(target_);
    message.word(head_);
    message.word(items_);
    items_.clear();
  }

  cluster::OutgoingBytes messages_;
  std::string_view type_;
  uint64_t target_ = 0;
  std::string head_;
  std::string items_;
  std::string next_head_;
};

}  // namespace capstan
