// Versions of the protocol between nodes. A release talks to its predecessor, so a node accepts the messages of both
// versions. It sends the messages and writes the record kinds of the newer one only once all nodes of the cluster
// support it (cluster/membership/version_negotiation.h).
#pragma once

#include <atomic>
#include <cstdint>

namespace capstan {

using ProtocolVersion = uint32_t;

inline constexpr ProtocolVersion kFirstProtocol = 1;  // of a directory or a peer that states no version
inline constexpr ProtocolVersion kOldestProtocol = 8;
inline constexpr ProtocolVersion kNewestProtocol = 9;

// The value is the version that introduced the capability.
enum class Capability : ProtocolVersion {
  kEvictionSurveys = 9,  // nodes report their maxmemory and its policy
  kOptionalReads = 9,    // a forwarded write says that it may go on without its read quorum
  kSentinelUsers = 9,    // nodes tell each other whether a client's host uses their sentinel port
  kClockChecks = 9,      // nodes compare their system clocks
  kUserIds = 9,          // the names of STRONG ID belong to a user
  kKeyRules = 9,         // the cluster map may hold maxmemory-patterns, and patterns that require a level
  kLastResorts = 9,      // a node announces that it should lead only if no other can
};

// The version that all nodes of the cluster support. A node has one such object, which any thread may read. The version
// only rises while the node serves.
class ActiveProtocol {
 public:
  ProtocolVersion version() const { return version_.load(std::memory_order_relaxed); }
  bool supports(Capability capability) const { return version() >= static_cast<ProtocolVersion>(capability); }
  void set(ProtocolVersion version) { version_.store(version, std::memory_order_relaxed); }

 private:
  std::atomic<ProtocolVersion> version_{kNewestProtocol};
};

// For an object that belongs to no node.
inline constexpr ActiveProtocol kStandaloneProtocol;

}  // namespace capstan
