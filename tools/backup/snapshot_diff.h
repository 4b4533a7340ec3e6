// Reduces a source's snapshot to its differences from a standby's data. Both clusters list their keys in the same
// order, so it merges the two snapshots and holds one frame of each.
#pragma once

#include <absl/functional/function_ref.h>

#include <deque>
#include <functional>
#include <string>

#include "formats/feed/feed_messages.h"

namespace capstan::backup {

class SnapshotDiff {
 public:
  // Returns the standby's frame at this position. The standby's keys must not change while the object exists.
  using ReadStandby = std::function<Frame(const SnapshotPosition&)>;
  using Emit = absl::FunctionRef<void(std::string_view change)>;

  // The source's next frame begins at `start`.
  SnapshotDiff(ReadStandby read, const SnapshotPosition& start);

  // Emits the changes of the frame's snapshot that the standby lacks, and removals of the keys in the frame's range
  // that only the standby has. A collection that comes in several parts always counts as different.
  void compare(const Frame& frame, Emit emit);

 private:
  struct KeyOrder {
    Database database = 0;
    uint64_t position = 0;
    std::string name;

    static KeyOrder of(const Change& change);
    // Before all keys that a snapshot sends anew from that position on, and behind all others.
    static KeyOrder first_at(const SnapshotPosition& at);
    auto operator<=>(const KeyOrder&) const = default;
  };
  struct StandbyKey {
    KeyOrder order;
    std::string change;  // empty if it has several parts
  };

  // Returns nullptr at the end of the standby's keys.
  const StandbyKey* next_key();
  void remove_before(const KeyOrder& end, Emit emit);
  bool take_equal(const KeyOrder& order, std::string_view change);

  const ReadStandby read_;
  std::optional<SnapshotPosition> position_;  // of the standby's next frame
  std::deque<StandbyKey> keys_;
  const KeyOrder start_;
};

}  // namespace capstan::backup
