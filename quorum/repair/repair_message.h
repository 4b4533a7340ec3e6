// The messages of anti-entropy. An answer carries the id of its request.
//
//   to the leader               answer
//   kRequest force, delegated   kReport report, after a kWorking every second; kRetry if the node does not lead
//
//   from the leader             answer
//   kBegin                      kClock clock: the applied clock, from which on the replica keeps a DigestHistory
//   kCut clock                  kContended keys, once the replica has applied the cut
//   kExclude keys               kReady: the replica has built its tree as of the cut, without these keys
//   kQuery numbers (nodes)      kHashes hashes
//   kEnd                        none
//   kRepair term, source,       kReport report, after a kWorking every second
//           numbers (buckets)
//
// A replica may answer any step of a comparison with kRetry (start again) or kRefuse (start again without me).
#pragma once

#include <cstdint>
#include <string>

#include "quorum/repair/digest_history.h"

namespace capstan {

inline constexpr int64_t kRepairHeartbeatMs = 1000;
// A node that has not been heard for this long is given up.
inline constexpr int64_t kRepairSilenceMs = 10'000;

struct RepairReport {
  std::string error;  // empty on success
  uint64_t compared_replicas = 0;
  uint64_t unavailable_replicas = 0;
  uint64_t differing_buckets = 0;
  uint64_t unresolved_buckets = 0;  // they differ, and no content has a majority
  uint64_t skipped_keys = 0;        // contended
  uint64_t repaired_keys = 0;
  uint64_t bytes = 0;

  // Adds the counts, and keeps the first error.
  void add(const RepairReport& other);
};

struct RepairMessage {
  // The values are part of the wire format.
  enum class Kind : uint8_t {
    kRequest,
    kWorking,
    kReport,
    kRetry,
    kRefuse,
    kBegin,
    kClock,
    kCut,
    kContended,
    kExclude,
    kReady,
    kQuery,
    kHashes,
    kEnd,
    kRepair,
  };

  Kind kind = Kind::kRequest;
  uint64_t id = 0;
  bool force = false;      // also repair buckets without a majority
  bool delegated = false;  // the sender leads, differs, and will transfer its leadership to the receiver
  uint64_t term = 0;
  std::string source = {};
  Clock clock = {};
  QualifiedKeys keys = {};
  AscendingList numbers = {};
  HashList hashes = {};
  RepairReport report = {};

  // Every field in this order, whatever the kind; an unused one takes a byte.
  void encode(Encoder& out) const;
  // Malformed input fails the decoder.
  static RepairMessage decode(Decoder& in);
};

}  // namespace capstan
