// A shard's subscribers and its role. They are stored in one key of a reserved database, so every replica knows them.
#pragma once

#include <string>
#include <vector>

#include "formats/feed/feed_messages.h"

namespace capstan::backup {

inline constexpr std::string_view kControlKey = "control";

struct Subscriber {
  std::string name;
  int64_t expires_ms = 0;
  uint64_t buffer_bytes = 0;
  int64_t acknowledged_ms = 0;  // it has stored the feed up to this time
};

struct FeedControl {
  TargetState target;
  std::vector<Subscriber> subscribers;

  bool read_only() const { return target.role != TargetState::Role::kPrimary; }

  void encode(Encoder& out) const {
    target.encode(out);
    for (const Subscriber& subscriber : subscribers) {
      out.bytes(subscriber.name);
      out.signed_varint(subscriber.expires_ms);
      out.varint(subscriber.buffer_bytes);
      out.signed_varint(subscriber.acknowledged_ms);
    }
  }
  static FeedControl decode(Decoder& in) {
    FeedControl control{TargetState::decode(in), {}};
    while (in.remaining() > 0)
      control.subscribers.push_back({std::string(in.bytes()), in.signed_varint(), in.varint(), in.signed_varint()});
    return control;
  }
};

}  // namespace capstan::backup
