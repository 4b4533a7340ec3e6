// Anti-entropy on the peer links:  repair 1 <shard> <RepairMessage, encoded>
#pragma once

#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "quorum/repair/repair_message.h"
#include "server/replication/peer_message.h"

namespace capstan {

inline constexpr std::string_view kRepairMessage = "repair";
inline constexpr std::string_view kRepairVersion = "1";

inline void write_repair_message(ShardId shard, const RepairMessage& message, resp::OutputBuffer& out) {
  send_fields(&out, kRepairMessage, kRepairVersion, shard, message);
}

// nullopt: malformed.
inline std::optional<RepairMessage> read_repair_message(std::span<const std::string_view> words) {
  WordReader in(words);
  in.take(3);
  auto message = in.value<RepairMessage>();
  return in.ok() ? std::optional(std::move(message)) : std::nullopt;
}

// The size of a peer message as a RESP array.
inline uint64_t wire_bytes(std::span<const std::string_view> words) {
  uint64_t bytes = std::to_string(words.size()).size() + 3;
  for (const std::string_view word : words) bytes += std::to_string(word.size()).size() + word.size() + 5;
  return bytes;
}

}  // namespace capstan
