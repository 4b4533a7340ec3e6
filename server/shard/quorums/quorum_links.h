// The peer messages of a shard's quorums and hints. Each is a RESP array; structures are one word, as they encode:
//
//   quorum 1 <shard> probe <Probe>             →  reply <ProbeReply>        quorum/quorums/probe.h
//                    fetch <commit index>      →  fetched                   after the committed entries above it
//                    hints <HintBatch>         →  stored <id> <0 or 1>      quorum/quorums/hint_messages.h
//                    offer <clock>             →  position <HomePosition>
//                    poll <id> <log>           →  absent <id> <log>         quorum/quorums/retirement_poll.h
//                    ping                      →  pong                      quorum/quorums/home_monitor.h
//                    read-only <applied Raft index> <0 or 1>              read_only_notice.h
//                    awaited <clock>           to the leader: sessions wait for these unknown logs
#pragma once

#include <functional>
#include <string_view>

#include "base/ids.h"
#include "quorum/quorums/preference_list.h"
#include "server/replication/peer_message.h"

namespace capstan {

inline constexpr std::string_view kQuorumMessage = "quorum";
inline constexpr std::string_view kQuorumMessageVersion = "1";

struct QuorumLinks {
  ShardId shard;
  PreferenceList nodes;
  // Where messages for a node are appended; nullptr if it is not connected.
  std::function<resp::OutputBuffer*(std::string_view node)> to_node;

  template <typename... Fields>
  void send(NodeIndex node, std::string_view kind, const Fields&... fields) const {
    send_fields(to_node(nodes.name(node)), kQuorumMessage, kQuorumMessageVersion, shard, kind, fields...);
  }
};

// The directives that quorums read, for one shard.
struct QuorumSettings {
  Quorum write;  // eventual-write-quorum
  bool sloppy = true;
  uint64_t hint_bytes = 0;
  bool sync_always = false;  // appendfsync always
};

}  // namespace capstan
