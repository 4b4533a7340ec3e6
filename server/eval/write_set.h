// The uncommitted state of a command or transaction: the record under construction, and what has to happen when it
// commits. Everything else in an Evaluation is configuration or a cache.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <vector>

#include "base/database_map.h"
#include "quorum/model/effects.h"
#include "quorum/model/join.h"
#include "server/eval/change_history.h"
#include "server/eval/event.h"
#include "server/eval/memory_meter.h"

namespace capstan {

// Whether commands have met damaged data. After kInWrite the effects are incomplete and must not be committed.
enum class Damage : uint8_t { kNone, kInRead, kInWrite };

// How many expired keys and hash fields a record removes.
struct ExpiredCounts {
  uint64_t keys = 0;
  uint64_t fields = 0;
};

// Movable. It borrows the commands' arguments.
struct WriteSet {
  Effects effects;                        // its record() has the dot, the timestamp, the context and the changed keys
  std::vector<Event> events;              // to publish after the commit
  int64_t now_ms = 0;                     // the time with which TTLs are compared
  int64_t first_deadline_ms = INT64_MAX;  // of the keys and fields that were seen as live; it may be too early
  ExpiredCounts expired;
  bool strong = true;
  bool saw_pending = false;    // a read depends on an uncommitted Raft entry
  bool saw_unsettled = false;  // the context was extended to cover unsettled weak writes
  // While it is set, expired keys and fields read as live, and TTLs cannot change (table/expired_removal.h). New
  // versions get this timestamp, because a version from after the TTL would revive the key.
  std::optional<Hlc> before_expiry;
  Damage damage = Damage::kNone;
  std::optional<DatabaseMap> databases;    // after its SWAPDBs, if it has any
  std::unique_ptr<ChangeHistory> history;  // a cache, built on demand
  MemoryMeter memory;

  void saw_deadline(int64_t at_ms) {
    if (at_ms != kNeverExpires) first_deadline_ms = std::min(first_deadline_ms, at_ms);
  }
  // The TTL as a command's condition sees it.
  int64_t visible_expiry(int64_t at_ms) const {
    return before_expiry && at_ms != kNeverExpires ? std::max(at_ms, now_ms + 1) : at_ms;
  }
  const Dot& dot() const { return effects.record().dot; }
  RecordHead head() const {
    const Record& record = effects.record();
    return {record.dot, record.hlc, record.context};
  }
};

}  // namespace capstan
