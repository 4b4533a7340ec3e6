// What a shard stores about its part in the last split or merge (lmdb-store/FORMAT.md, "Moving slots"). It is one
// string in kSystemDatabase, so the shard's log orders its changes.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "formats/feed/feed_messages.h"
#include "lmdb-store/keyspace/keyspace.h"

namespace capstan::backup {

inline constexpr std::string_view kTransferStateKey = "transfer";
// Exists in the target of a merge while its copy is intact. A record that clears a database removes it.
inline constexpr std::string_view kIntactCopyKey = "intact copy";
// The source's feed keeps the changes for the target under this name.
inline constexpr std::string_view kTransferSubscriber = "slot transfer";

// How far the target has copied.
struct CopyCursor {
  FeedCursor feed = {.snapshot = SnapshotPosition()};
  std::optional<uint64_t> sessions = 0;  // a scan position in kSessionDatabase; nullopt: all are copied

  bool has_all_keys() const { return !feed.snapshot && !sessions; }
  void encode(Encoder& out) const;
  static CopyCursor decode(Decoder& in);
};

struct TransferState {
  enum class Stage : uint8_t { kEnded, kSending, kReleased, kReceiving, kAcquired };

  uint64_t id = 0;  // of the transfer
  Stage stage = Stage::kEnded;
  ShardId source = 0;
  ShardId target = 0;
  SlotRange slots;        // that move
  SlotRange owned;        // by this shard now. Keys in other slots are a copy that is hidden, or wait to be erased.
  uint64_t acquired = 0;  // the last transfer that gave it slots
  // This record is the release or the acquisition, and the feed marks it.
  bool is_handover = false;

  // --- of the source
  uint64_t cancelled_attempt = 0;  // no attempt up to this one may release
  Clock target_start = {};         // TransferMark::target_start
  // --- of the target
  uint64_t serial = 0;                    // counts the changes to the copy
  std::optional<CopyCursor> cursor = {};  // nullopt: the slots have to be erased before the copy can start

  void encode(Encoder& out) const;
  static TransferState decode(Decoder& in);
};

// The applied state, or the default one if the shard has never taken part. May throw lmdb_store::DamagedData.
TransferState applied_transfer_state(lmdb_store::Keyspace& keyspace);

// Returns nullopt unless the record is a step of a transfer.
std::optional<TransferState> transfer_state_written_by(const Record& record);

}  // namespace capstan::backup
