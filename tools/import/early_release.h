// Restores the postponed TTLs while the source still takes writes, so that the pause of a fenced cut-over has no scan
// (docs/internals/tools.md, "Import"). The follower keeps postponing new TTLs, so the keys that it writes are visited
// again.
//
// A key with a restored TTL can expire in the target before a write of the source arrives. So this class remembers the
// restored times, and the follower copies a key again if it may have been written too late.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <set>

#include "tools/import/command_keys.h"
#include "tools/import/expiry_hold.h"

namespace capstan::tools {

class EarlyRelease {
 public:
  // `target_time_ms` is the target's present time. The references outlive the object.
  EarlyRelease(WritePipeline& target, const ExpiryHold& hold, int64_t target_time_ms);

  // Returns when few TTLs remain, or their number no longer falls. It calls `follow` several times a second.
  void run(const std::function<void()>& follow);
  // Restores the remaining TTLs. Precondition: the target has all writes of the source.
  void finish() { release_pending({}); }

  // The target has acknowledged a write. Returns false if one of its keys may have expired there first.
  bool note_write(const CommandKeys& keys);
  // The target has replaced all TTLs of the key.
  void note_replaced(const KeyName& key);

 private:
  bool admit(const KeyName& key, int64_t time_ms);
  void remember(const KeyName& key, int64_t time_ms);
  void release_pending(const ReleaseHooks& hooks);

  WritePipeline& target_;
  const ExpiryHold& hold_;
  const int64_t clock_offset_ms_;  // the target's time minus monotonic_ms()
  // By a hash of the key: the earliest restored time that it or its fields may have.
  absl::flat_hash_map<uint64_t, int64_t> deadlines_;
  std::set<KeyName> pending_;  // the keys that may have postponed TTLs behind the scan
};

}  // namespace capstan::tools
