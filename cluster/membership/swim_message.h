// The messages of the gossip protocol (swim.h), and their encoding.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace capstan::cluster {

// A higher incarnation wins; at the same incarnation a suspicion wins.
struct SwimUpdate {
  std::string name;
  uint64_t incarnation = 0;
  bool suspect = false;
  std::string metadata;
  bool operator==(const SwimUpdate&) const = default;
};

// A receiver that is not the target relays the message. That is an indirect probe.
struct SwimMessage {
  enum class Kind : uint8_t { kPing, kAck };

  Kind kind = Kind::kPing;
  uint64_t sequence = 0;  // of the probe; 0: a greeting
  std::string origin;
  std::string target;
  std::vector<SwimUpdate> updates;

  std::string encode() const;
  // nullopt: malformed.
  static std::optional<SwimMessage> decode(std::string_view bytes);
  bool operator==(const SwimMessage&) const = default;
};

}  // namespace capstan::cluster
