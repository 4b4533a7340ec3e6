// Chooses the home shard for the runs of one worker's connections. A nearby home spreads the coordination and saves a
// hop. But runs at different homes abort each other on a hot key, while runs at one home wait and then merge. So after
// frequent conflicts, all workers use shard 0 for a while.
#pragma once

#include <cstdint>
#include <optional>

#include "base/ids.h"

namespace capstan {

class ClientHost;

class RunHomes {
 public:
  explicit RunHomes(ClientHost& host) : host_(host) {}

  // Returns nullopt if the shard that it would choose has no known leader.
  std::optional<ShardId> choose() const;
  bool has_leader(ShardId shard) const;
  // A run has ended after it had lost so many attempts. One that has returned may have lost more at another node.
  void note_run(unsigned conflicts, bool has_returned);

 private:
  ClientHost& host_;
  uint16_t lost_attempts_ = 0;  // one bit for each of the last 16
  int64_t shares_home_until_ms_ = 0;
};

}  // namespace capstan
