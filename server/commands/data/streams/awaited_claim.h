// What a blocked XREADGROUP with CLAIM waits for: new entries, and pending ones that become idle.
#pragma once

#include "server/table/call.h"

namespace capstan {

struct AwaitedClaim final : Awaited {
  explicit AwaitedClaim(const Awaited& so_far) : Awaited(so_far) {}

  // From its last run until it should look again at the keys of that run; nullopt: they have no pending entries.
  std::optional<int64_t> claimable_in_ms;
};

}  // namespace capstan
