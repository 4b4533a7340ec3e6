// Marks in a shard's feed where slots leave it or arrive (docs/internals/tools.md, "Backup format"). The feed reports
// neither the copy nor the erasing. A mark is the only change of its record. It deletes a script that cannot exist, so
// readers that do not know marks are unaffected.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "formats/feed/changes.h"

namespace capstan::backup {

struct TransferMark {
  // In real time the release precedes the acquisition, and the slots do not change in between.
  enum class Step : char {
    kRelease = 'r',      // at the source, after its last change to the slots
    kAcquisition = 'a',  // at the target, before its first
  };

  Step step = Step::kRelease;
  uint64_t transfer = 0;  // rises with every split and merge
  ShardId source = 0;
  ShardId target = 0;
  SlotRange slots;
  // Only in the release of a split: where the new shard's feed begins. It has the source's subscribers from there on.
  Clock target_start = {};
  bool merges = false;  // else the target is a new shard

  // Appends the mark as a change.
  void encode(std::string& changes) const;
  // Returns nullopt for any other change.
  static std::optional<TransferMark> decode(const Change& change);
};

inline constexpr std::string_view kTransferMarkPrefix = "slots ";
// While slots are copied, a change with this prefix and a client's name says that its `STRONG ID` reply has changed.
inline constexpr std::string_view kSessionMarkPrefix = "session ";

// Either of the two.
inline bool is_transfer_mark(const Change& change) {
  return change.database == kScriptDatabase &&
         (change.key.starts_with(kTransferMarkPrefix) || change.key.starts_with(kSessionMarkPrefix));
}

}  // namespace capstan::backup
