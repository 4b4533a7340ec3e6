// What a standby's shard stores beside its TargetState, and the messages about it (docs/internals/tools.md, "The
// standby link"). Each decode() fails its decoder on malformed input.
#pragma once

#include <string>
#include <string_view>

#include "formats/feed/feed_messages.h"

namespace capstan::backup {

// Standby links before protocol version 3 subscribed with this prefix. A stored control key may still have such a name.
inline constexpr std::string_view kReleasedLinkPrefix = "standby ";

// What a link gets from a fenced shard.
inline constexpr std::string_view kFencedError =
    "TRYAGAIN a promotion is undecided; if CAPSTAN PROMOTE has not answered OK or ERR, repeat it";

// Batches of changes that lead from a shard's visible data to a newer state of the source.
struct StagedCopy {
  enum class Phase : uint8_t {
    kNone = 0,
    kStaging = 1,
    kComplete = 2,
    kDecided = 3,          // only shard 0: the link has completed the copy on all shards
    kInstalling = 4,       // commands wait until every shard has applied its batches
    kInstallingAlone = 5,  // the same for a copy that involves no other shard
  };

  Phase phase = Phase::kNone;
  uint64_t id = 0;         // the same on all shards
  bool resumable = false;  // the batches lead exactly to `cursors`
  uint64_t pieces = 0;
  uint64_t installed_pieces = 0;
  uint64_t erase_position = 0;  // within the next piece: a database in the top byte, and a scan position
  // These replace the shard's own when the copy is installed. Without cursors, the shard is then incomplete.
  uint64_t weak_records = 0;
  int64_t source_time_ms = 0;
  std::string cursors;

  // The copy belongs to the servers, and no loader may change the shard.
  bool is_handed_over() const { return phase >= Phase::kDecided; }
  bool is_installing() const { return phase >= Phase::kInstalling; }
  void encode(Encoder& out) const;
  static StagedCopy decode(Decoder& in);
};

struct StandbyState {
  bool promoted = false;      // counts only while the shard has no loader
  uint64_t weak_records = 0;  // the writers' records that the shard had applied when it last equalled its source
  StagedCopy copy;
  uint64_t fenced_loader = 0;  // gets the shard back if the promotion is refused

  // CAPSTAN PROMOTE has stopped the link, but may still be refused.
  bool is_fenced(const TargetState& target) const {
    return promoted && target.loader == 0 && target.role == TargetState::Role::kStandby;
  }
  void encode(Encoder& out) const;
  static StandbyState decode(Decoder& in);
};

// The reply of CHANGEFEED STANDBY.
struct StandbyStatus {
  TargetState target;
  StandbyState state;
  uint64_t weak_records = 0;  // now
  uint64_t stored_pieces = 0;
  bool has_held_ttls = false;  // only the step `inspect` sets it

  bool is_fenced() const { return state.is_fenced(target); }
  bool is_promoted() const { return state.promoted && target.role == TargetState::Role::kPrimary; }
  bool is_incomplete() const { return target.loading && !state.copy.is_installing(); }
  void encode(Encoder& out) const;
  static StandbyStatus decode(Decoder& in);
};

// Removes the keys of some slots from some databases.
struct Erasure {
  uint32_t databases = 0;  // one bit each
  SlotRange slots;

  bool contains(Database database) const { return (databases >> database & 1) != 0; }
  void encode(Encoder& out) const;
  static Erasure decode(Decoder& in);
};

// The header of CHANGEFEED STAGE. The erasure comes before the changes.
struct StagedBatch {
  uint64_t copy = 0;
  StagedCopy::Phase phase = StagedCopy::Phase::kStaging;  // after this batch
  bool resumable = false;
  uint64_t weak_records = 0;
  Erasure erasure;

  void encode(Encoder& out) const;
  static StagedBatch decode(Decoder& in);
};

}  // namespace capstan::backup
