// Counts a connection's unsent replies towards the node's share, and pauses the connection while that share is full and
// it holds more than its fair part (docs/reference/clients.md, "Taking turns"). A paused connection takes no commands,
// and those that it has sent on wait at their shards (execution/replies/paused_clients.h). That costs a client nothing
// as long as it has replies to read.
//
// A slow client is not paused, because it may be sending a whole pipeline before it reads. A crowded node makes that
// exception only for a stalled client whose requests back up in the socket. A gateway has received its whole request,
// so its connection is paused however slow the client is. Belongs to the connection.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

namespace capstan {

class Session;

class ReplyBacklog {
 public:
  explicit ReplyBacklog(Session& session) : session_(session) {}

  // `waits_for_client`: the socket is full. Otherwise the replies wait for a sync or for an earlier request.
  void count(size_t unsent_bytes, bool waits_for_client, bool has_unread_input);
  // The request at `first_place` holds up later replies. They may fill the share, so it needs no room: its reply leaves
  // at once, and frees theirs.
  void request_first_turn(uint64_t first_place);
  // Repeats the messages, because a request may have moved to another node.
  void renew();

 private:
  bool holds_too_much(size_t unsent_bytes, bool has_unread_input) const;
  void tell_executors(bool pauses);

  Session& session_;
  std::optional<uint64_t> turn_requested_for_;  // a place
  bool has_told_executors_ = false;
};

}  // namespace capstan
