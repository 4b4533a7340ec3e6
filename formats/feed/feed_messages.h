// The binary arguments and replies of CHANGEFEED. Each decode() fails its decoder on malformed input.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "formats/feed/changes.h"

namespace capstan::backup {

inline constexpr uint8_t kFeedVersion = 1;
inline constexpr std::string_view kArchiveSubscriber = "archive";
inline constexpr std::string_view kBackupSubscriberPrefix = "backup ";
inline constexpr std::string_view kLinkSubscriberPrefix = "link ";  // of a standby
inline constexpr std::string_view kChangesSubscriberPrefix = "changes ";
inline constexpr std::string_view kExportSubscriberPrefix = "export ";  // the target's address follows
// Shard 0's note with the Unix milliseconds of the last complete backup. It sorts last, so a full list keeps it.
inline constexpr std::string_view kLastBackupNote = "last backup";
// An export's changes stay this long after it has stored them, because its target may restart from an older RDB file.
inline constexpr int64_t kExportMarginMs = 7'200'000;

// How far a snapshot has come. The order of keys is the same on all replicas.
struct SnapshotPosition {
  Database database = 0;
  uint64_t scan = 0;  // of KeyScanner::scan()
  // Inside a large collection: the last element that was sent. Inside a long string: the offset of the next piece.
  bool inside_key = false;
  std::string key;
  std::string element;
};

// A reader's position in a shard's feed. Any replica can continue from it.
struct FeedCursor {
  Clock clock;                               // the records that the reader has; empty: start at the present
  std::optional<SnapshotPosition> snapshot;  // nullopt: complete, or not wanted
  // No record of `clock` is later. A source that went back to an older copy of its directory reuses record numbers.
  int64_t newest_ms = 0;

  void encode(Encoder& out) const;
  static FeedCursor decode(Decoder& in);
};

// One piece of a feed.
struct Frame {
  ShardId shard = 0;
  Clock from;  // the transactions lead from here to next.clock
  FeedCursor next;
  int64_t time_ms = 0;  // the feed is complete up to this time
  bool caught_up = false;
  std::string transactions;
  // Changes that give further keys, as of next.clock. A caught-up frame for a cursor without a snapshot has a mark
  // for each transaction that is prepared there instead (part_marks.h).
  std::string snapshot;
  uint64_t snapshot_keys = 0;
  uint64_t snapshot_us = 0;  // the time that the server spent on them

  void encode(Encoder& out) const;
  static Frame decode(Decoder& in);
};

// The state of a shard that is being restored or is a standby. It is stored with every batch of changes.
struct TargetState {
  enum class Role : uint8_t { kPrimary = 0, kRestore = 1, kStandby = 2 };

  Role role = Role::kPrimary;
  uint64_t loader = 0;   // the random identity of the one process that may write
  uint64_t serial = 0;   // of its last batch
  bool loading = false;  // the data is incomplete
  int64_t source_time_ms = 0;
  std::string cursors;  // opaque to the server

  void encode(Encoder& out) const;
  static TargetState decode(Decoder& in);
};

struct FeedStatus {
  uint8_t version = kFeedVersion;
  uint32_t shards = 1;
  LogId log;
  uint64_t keys = 0;
  bool has_functions = false;
  TargetState target;

  void encode(Encoder& out) const;
  static FeedStatus decode(Decoder& in);
};

}  // namespace capstan::backup
