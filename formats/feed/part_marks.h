// Marks in a shard's feed that tie together the parts of a transaction across shards (docs/internals/tools.md, "Backup
// format"). A mark is the first change of its record. It deletes a script that cannot exist, so readers that do not
// know marks are unaffected.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "formats/feed/changes.h"

namespace capstan::backup {

struct PartMark {
  // In real time, all prepares precede the decision, and the decision precedes all commits.
  enum class Step : char {
    kPrepare = 'p',   // at a participant, without writes; its keys stay locked until the commit or abort
    kDecision = 'd',  // at the home shard, with that shard's writes
    kCommit = 'c',    // at a participant, with its writes
    kAbort = 'a',
  };

  Step step = Step::kPrepare;
  std::string id;
  ShardId home = 0;
  std::vector<ShardId> participants = {};  // only of a decision; without the home shard

  bool has_writes() const { return step == Step::kDecision || step == Step::kCommit; }
  // Appends the mark as a change.
  void encode(std::string& changes) const;
  // Returns nullopt for any other change.
  static std::optional<PartMark> decode(const Change& change);
  // The mark that these changes begin with, if any.
  static std::optional<PartMark> of(std::string_view changes);
};

inline constexpr std::string_view kPartMarkPrefix = "transaction ";

inline bool is_part_mark(const Change& change) {
  return change.database == kScriptDatabase && change.key.starts_with(kPartMarkPrefix);
}

}  // namespace capstan::backup
