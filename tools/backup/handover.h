// The moment at which a split or merge changes the slot table, as the readers of the feeds see it
// (docs/internals/tools.md, "Slot migrations"). A reader has a table of its own, which says who owns the slots at its
// cursors.
//
// It *crosses* a split at the release: the source's range shrinks, and the new shard's feed begins. It crosses a merge
// at the release and the acquisition together: the source's feed ends, and the target's range grows. So its table
// always covers all slots, and a key's changes keep their order. Handovers without a common shard commute.
#pragma once

#include <optional>
#include <vector>

#include "formats/feed/status_reply.h"
#include "formats/feed/transfer_marks.h"

namespace capstan::backup {

struct Handover : TransferMark {
  int64_t time_ms = 0;

  // Returns nullopt for other records. That includes a split's acquisition, which tells a reader nothing new.
  static std::optional<Handover> of(const Transaction& transaction);
  // Those of the frame that a reader at `known` does not have yet.
  static std::vector<Handover> in(const Frame& frame, const Clock& known);

  bool starts_feed() const { return !merges; }
  bool ends_feed() const { return merges && step == Step::kRelease; }
  // The start of the new shard's feed. Precondition: starts_feed().
  FeedCursor target_cursor() const;
  // Whether the table is one from before the handover.
  bool applies_to(const SlotTable& table) const;
  // Returns the table after the handover. Throws unless applies_to(table).
  SlotTable apply(const SlotTable& table) const;
};

}  // namespace capstan::backup
