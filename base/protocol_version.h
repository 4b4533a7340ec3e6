// Versions of the protocol between nodes. A node accepts every version up to its own, but sends the messages and writes
// the record kinds of a version only once all nodes of the cluster support it
// (cluster/membership/version_negotiation.h).
#pragma once

#include <cstdint>

namespace capstan {

using ProtocolVersion = uint32_t;

inline constexpr ProtocolVersion kReleasedProtocol = 1;      // Raft, forwarding, LOCAL writes, full state transfer
inline constexpr ProtocolVersion kQuorumProtocol = 2;        // quorums, hints, sibling resolution, Merkle repair
inline constexpr ProtocolVersion kRelayProtocol = 3;         // relayed calls, subscriptions known to other nodes
inline constexpr ProtocolVersion kTransactionProtocol = 3;   // transactions across shards
inline constexpr ProtocolVersion kTransferProtocol = 3;      // splits and merges
inline constexpr ProtocolVersion kNewCommandsProtocol = 3;   // the commands since Redis 7.2, and the data they store
inline constexpr ProtocolVersion kFollowerReadProtocol = 3;  // read indexes for followers
inline constexpr ProtocolVersion kCallBatchProtocol = 3;     // forwarded commands and Raft messages in binary batches
inline constexpr ProtocolVersion kCompressionProtocol = 3;   // data files of format 4
inline constexpr ProtocolVersion kSurveyProtocol = 3;        // health, history and diagnosis of other nodes
inline constexpr ProtocolVersion kTimeWindowProtocol = 4;    // time windows of branches, and reruns of a transaction
inline constexpr ProtocolVersion kPeekProtocol = 4;          // copies of keys that decide no siblings
inline constexpr ProtocolVersion kRepetitionProtocol = 4;    // STRONG ID of scans on the redirect port, and of waits
inline constexpr ProtocolVersion kCallerNameProtocol = 4;    // calls name an unrestricted user, and a tracking client
inline constexpr ProtocolVersion kLowDiskProtocol = 4;       // followers report a nearly full disk
inline constexpr ProtocolVersion kNewestProtocol = 4;

}  // namespace capstan
