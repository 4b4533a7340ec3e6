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

#include <concepts>
#include <functional>
#include <string_view>

#include "base/ids.h"
#include "cluster/net/words.h"
#include "quorum/quorums/preference_list.h"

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
    resp::OutputBuffer* const out = to_node(nodes.name(node));
    if (out == nullptr) return;
    MessageWriter message(*out);
    message.word(kQuorumMessage);
    message.word(kQuorumMessageVersion);
    message.number(shard);
    message.word(kind);
    (write(message, fields), ...);
  }

 private:
  static void write(MessageWriter& message, const std::integral auto& field) { message.number(field); }
  static void write(MessageWriter& message, std::string_view field) { message.word(field); }
  static void write(MessageWriter& message, const auto& field) { message.value(field); }
};

// The directives that quorums read, for one shard.
struct QuorumSettings {
  Quorum write;  // eventual-write-quorum
  bool sloppy = true;
  uint64_t hint_bytes = 0;
  bool sync_always = false;  // appendfsync always
};

}  // namespace capstan
