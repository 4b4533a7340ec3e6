// Counts a command, and accounts for the keys that it has read: hits and misses in INFO, `keymiss` notifications, and
// the ranks of the eviction policy. Belongs to the shard's worker.
#pragma once

#include "server/shard/eviction/key_catalog.h"
#include "server/table/call.h"

namespace capstan {

class ReadAccounting {
 public:
  // The references outlive the object.
  ReadAccounting(ShardStats& stats, KeyCatalog& catalog) : stats_(stats), catalog_(catalog) {}

  // Call it right after the command has run. `at_follower`: it is a STRONG read that the leader has not seen.
  void count(Call& call, bool at_follower = false) {
    ++stats_.commands;
    const LookupCounts lookups = call.eval().lookups().take();
    if (catalog_.counts_reads() || call.options.no_touch || at_follower) [[unlikely]]
      update_ranks(call, at_follower && lookups.hits > 0);
    // The commands of a script count for themselves.
    if ((call.spec->flags & (kReadonly | kScripting)) != kReadonly) return;
    stats_.figures["keyspace_hits"] += lookups.hits;
    stats_.figures["keyspace_misses"] += lookups.misses;
    if (lookups.misses > 0 && call.eval().notifier().wants(EventClass::kKeyMiss)) notify_misses(call);
  }

 private:
  void update_ranks(Call& call, bool tells_leader);
  static void notify_misses(Call& call);

  ShardStats& stats_;
  KeyCatalog& catalog_;
};

}  // namespace capstan
