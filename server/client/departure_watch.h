// Finds the clients that have left while a cluster node could not serve them: during a freeze, or while their commands
// waited for a leader. They have probably sent those commands to another node, and later ones too. Running the old
// commands now would repeat them, or undo the later ones.
//
// The end of a connection lies behind its unread commands, so the watch looks for it before these are taken. Belongs
// to a ClientSet.
#pragma once

#include <cstdint>
#include <map>
#include <string_view>
#include <vector>

#include "base/ids.h"

namespace capstan {

class ClientHost;
class ClientSet;
class Connection;
class FreezeDetector;

inline constexpr std::string_view kAbandonedError =
    "CLUSTERDOWN the client closed its connection while this node could not serve it";

class DepartureWatch {
 public:
  DepartureWatch(ClientHost& host, ClientSet& clients) : host_(host), clients_(clients) {}

  // Without this call, as on a single node, freezes go unnoticed.
  void watch(FreezeDetector& freezes) { freezes_ = &freezes; }

  // Call it before input is read or run.
  void notice_freeze();
  // A new connection may have waited in the listener's backlog during a freeze.
  void check_accepted(Connection& connection);
  // Once per loop iteration, before waiting requests run.
  void turn();
  // Several times a second.
  void tick();

 private:
  void check_after_freeze(Connection& connection);
  void end_holding();
  void check_leaders();
  bool has_waited_for_leader(Connection& connection) const;

  ClientHost& host_;
  ClientSet& clients_;
  FreezeDetector* freezes_ = nullptr;
  int64_t froze_ms_ = 0;        // identifies the last freeze that was handled
  int64_t thawed_ms_ = 0;       // when it was handled
  std::vector<uint64_t> held_;  // connections with kAwaitsHangup
  int64_t held_until_ms_ = 0;
  std::map<ShardId, int64_t> leaderless_since_ms_;
};

}  // namespace capstan
