// The steps that the driver of a split or merge asks of the source and the target, and their replies. Any step may be
// repeated, also by a driver that has been replaced. Pure values.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/identity_tag.h"
#include "cluster/map/shard_layout.h"
#include "server/feed/feed_control.h"
#include "server/feed/transfer_state.h"

namespace capstan {

// A part of the source's data.
struct CopyBatch {
  std::string changes;
  std::vector<std::pair<std::string, std::string>> sessions;  // clients and their remembered replies
  Generation generation = Generation::kNewest;                // server/shard/old_data.h

  bool empty() const { return changes.empty() && sessions.empty(); }
  void encode(Encoder& out) const;
  static CopyBatch decode(Decoder& in);
};

struct TransferRequest {
  enum class Step : uint8_t {
    // --- either shard
    kBegin,  // joins the transfer. The source also starts or renews its feed's subscription.
    kErase,  // removes some keys of the slots, which the shard does not own
    kEnd,    // leaves the transfer, after which only kErase has an effect
    // --- the source
    kMeasure,           // returns the sizes of the next keys
    kRead,              // returns the next batch
    kRelease,           // gives the slots up, unless the attempt was cancelled
    kCancel,            // cancels the attempt, unless it has released
    kCountSubscribers,  // of a retired shard
    // --- the target
    kStart,    // begins the copy, once the slots are empty
    kApply,    // imports a batch
    kRestart,  // gives the copy up
    kPrepare,  // a new shard starts its feed, with the source's subscribers
    kAcquire,
  };

  Step step = Step::kBegin;
  uint64_t id = 0;
  ShardId source = 0;
  ShardId target = 0;
  bool merges = false;
  SlotRange slots;
  SlotRange owned;  // by the asked shard, before the transfer

  uint64_t attempt = 0;              // kRelease, kCancel
  uint64_t serial = 0;               // kStart, kApply, kRestart, kAcquire: the target's, or nothing happens
  uint64_t position = 0;             // kErase, kMeasure: from the last reply
  int64_t acknowledged_ms = 0;       // kBegin: the target has stored the feed up to this time
  backup::CopyCursor cursor = {};    // kRead, kApply
  CopyBatch batch = {};              // kApply
  Clock target_start = {};           // kRelease
  backup::FeedControl control = {};  // kPrepare: the source's

  void encode(Encoder& out) const;
  static TransferRequest decode(Decoder& in);
};

struct TransferReply {
  enum class Status : uint8_t {
    kDone,
    kBusy,     // it had no effect, and may succeed later
    kSpoiled,  // the copy cannot go on, and has to start again
  };

  Status status = Status::kDone;
  backup::TransferState state = {};  // after the step
  backup::FeedControl control = {};  // with the live subscribers only
  std::string obstacle = {};         // why the slots should not be handed over now; for the log

  std::optional<uint64_t> position = {};              // kErase, kMeasure: where to go on; nullopt at the end
  std::vector<std::pair<Slot, uint64_t>> sizes = {};  // kMeasure: bytes by slot
  // --- kRead
  CopyBatch batch = {};
  backup::CopyCursor cursor = {};
  int64_t time_ms = 0;      // the feed is complete up to this time
  bool caught_up = false;   // with the applied state
  bool is_final = false;    // the cursor has all keys, and the release
  Clock target_start = {};  // kPrepare

  // It begins with '+', so that it differs from an error of the executor.
  std::string encode() const;
  // nullopt: malformed, or such an error.
  static std::optional<TransferReply> decode(std::string_view bytes);
};

}  // namespace capstan
