// Versions of the protocol between nodes. A node accepts every version up to its own, but sends the messages and writes
// the record kinds of a version only once all nodes of the cluster support it
// (cluster/membership/version_negotiation.h).
#pragma once

#include <cstdint>

namespace capstan {

using ProtocolVersion = uint32_t;

inline constexpr ProtocolVersion kOldestProtocol = 1;  // Raft, forwarding, LOCAL writes, full state transfer
inline constexpr ProtocolVersion kNewestProtocol = 9;

// The value is the version that introduced the capability.
enum class Capability : ProtocolVersion {
  kBulkWrites = 2,
  kChangeFeed = 2,
  kChecksums = 2,  // in data files
  kClusterMap = 2,
  kFoldedWriters = 2,  // retired writers' contributions to a counter become one
  kGossip = 2,
  kJournalEntries = 2,  // for commit indexes, and for pieces of a relocated record
  kMerkleRepair = 2,
  kPolicyDigests = 2,  // nodes compare their conflict policies
  kQuorums = 2,        // and hints
  kReplyLimits = 2,    // the size limit of a forwarded call's reply, and flow control
  kScripts = 2,
  kSentinelRequests = 2,  // failovers and subscriber counts
  kSharedReads = 2,       // followers report reads, for eviction
  kSiblingResolution = 2,
  kSpliceLists = 2,
  kStepDownNotices = 2,
  kStreams = 2,
  kTracing = 2,
  kTracking = 2,

  kAbandonedWaits = 3,  // Unblock::kAbandoned
  kAssignments = 3,     // the amendment `assign`
  kBatches = 3,         // forwarded commands and Raft messages in binary batches
  kCompression = 3,     // data files of format 4
  kFollowerReads = 3,
  kImportMarks = 3,
  kLossSurveys = 3,
  kNewCommands = 3,           // the commands since Redis 7.2, and the data they store
  kRecordedPublications = 3,  // PUBLISH in MULTI is part of the record
  kRelays = 3,                // links through a third node
  kRememberedRefusals = 3,    // STRONG ID of a refused transaction
  kRoleArbitration = 3,
  kSharedSubscriptions = 3,  // nodes know each other's channels
  kShutdownBarrier = 3,
  kSlotTransfers = 3,   // splits and merges
  kStandbyControl = 3,  // staged copies, promotion, and notices to nodes without a replica
  kStreamIndexes = 3,   // of consumer groups, and bulk changes of streams
  kSurveys = 3,         // health, history and diagnosis of other nodes
  kTransactions = 3,    // across shards

  kCallChains = 4,         // pipelined weak writes to a replica, and batches of calls with options
  kCallerNames = 4,        // calls name an unrestricted user, and a tracking client
  kJsonEdits = 4,          // changes inside a JSON member as elements of their own
  kLargeTransactions = 4,  // branches work in slices, stage bulk writes and copy keys in pieces
  kLowDiskReports = 4,     // followers report a nearly full disk
  kPeekKeys = 4,           // copies of keys that decide no siblings
  kSetupSurveys = 4,       // nodes report their version and unsafe set-ups
  kRepeatedWaits = 4,      // STRONG ID of ended waits, and of scans on the redirect port
  kRuns = 4,               // a pipeline's requests as one transaction
  kTimeWindows = 4,        // of branches, and reruns of a transaction

  kJsonCompaction = 5,  // JSON text with kept fingerprints
  kOpenRuns = 5,        // runs with messages, IDs, scans and tracking clients
  kTrafficSamples = 5,  // nodes sample their requests for CAPSTAN TRAFFIC

  kClientSurveys = 6,  // CLIENT LIST, KILL and PAUSE on all nodes
  kCommitNotices = 6,  // a leader's commit index precedes its answers
  kLoginLevels = 6,    // users with the rule `consistency=`
  kReceipts = 6,       // calls name their term, and Raft entries carry their replies
  kTokens = 6,         // STRONG ONCE, and the deletion of IDs

  kDefaultTimeouts = 7,  // a call says whether progress restarts its timeout
  kLogHistory = 7,       // a lagging replica fetches records from the others' disks
  kReplyTurns = 7,       // a node says when it has no room for large answers
  kTransferStreams = 7,  // state transfers keep several pieces in flight, and take turns within a data centre
  kWarmUpReports = 7,    // followers report that they are still reading their data, or short of write credit

  kStopNotices = 8,       // a replica that shuts down says which weak writes it has
  kFairParts = 8,         // a node names the clients that read too slowly, and says how large a request it can take
  kCopySizes = 8,         // a replica tells one that needs a state transfer how large its keys are
  kFreeSpaceReports = 8,  // followers say how much of their disk's reserve is left
  kGroups = 8,            // a Raft entry may have the receipts and events of several writes

  kEvictionSurveys = 9,  // nodes report their maxmemory and its policy
  kOptionalReads = 9,    // a forwarded write says that it may go on without its read quorum
  kSentinelUsers = 9,    // nodes tell each other whether a client's host uses their sentinel port
  kClockChecks = 9,      // nodes compare their system clocks
  kUserIds = 9,          // the names of STRONG ID belong to a user
  kLastResorts = 9,      // a node announces that it should lead only if no other can
};

constexpr ProtocolVersion first_version(Capability capability) { return static_cast<ProtocolVersion>(capability); }
constexpr bool supports(ProtocolVersion version, Capability capability) { return version >= first_version(capability); }

}  // namespace capstan
