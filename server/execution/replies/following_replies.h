// The replies of a group that are held together with its first one, because they wait for the same Raft entry. They go
// to the places, or answer the calls, with the numbers that follow the first one's.
#pragma once

#include <string>
#include <string_view>

#include "base/bytes.h"

namespace capstan {

class FollowingReplies {
 public:
  static constexpr size_t kMaxBytes = 4096;

  uint32_t size() const { return size_; }
  bool empty() const { return size_ == 0; }
  bool has_room_for(std::string_view reply) const {
    return size_ < kMaxReplies && bytes_.size() + reply.size() <= kMaxBytes;
  }

  // `wrote`: the command has an effect in the entry.
  void add(std::string_view reply, bool wrote) {
    if (empty()) bytes_.reserve(kFirstBytes);
    Encoder out(bytes_);
    out.u8(wrote ? 1 : 0);
    out.bytes(reply);
    ++size_;
  }

  // Calls f(place, reply, wrote) for each. `first_place`: that of the reply which they follow.
  template <typename F>
  void for_each(uint64_t first_place, F f) const {
    Decoder in(bytes_);
    for (uint32_t i = 1; i <= size_; ++i) {
      const bool wrote = in.u8() != 0;
      f(first_place + i, in.bytes(), wrote);
    }
  }

 private:
  static constexpr uint32_t kMaxReplies = 64;
  static constexpr size_t kFirstBytes = 127;  // enough for a pipeline of 16 SETs

  std::string bytes_;
  uint32_t size_ = 0;
};

}  // namespace capstan
