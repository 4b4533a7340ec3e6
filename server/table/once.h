// CONSISTENCY STRONG ID <client> <serial>: a command takes effect at most once, and is answered with its first reply
// when it comes again (Raft thesis §6.3; model, "STRONG ID"). What it answered is an element of a reserved database of
// the shard, named by the client, and part of the command's own record: where that is lost, so is this.
//
// Of a client a shard remembers the latest serial number. Its numbers rise, and it sends the next one to a shard when
// the one before is answered, or given up for good: an older one is refused.
//
// A client's name belongs to its ACL user. Before Capability::kUserIds it was stored without the user. Such a shared
// entry counts for each user who has no own entry of that name in the shard.
//
// CONSISTENCY STRONG ONCE <token> is an ID whose client is the user and the token. It has a fixed serial, and a TTL.
//
// Pure; any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "resp/writer.h"

namespace capstan {

// Above every serial that ID accepts.
inline constexpr uint64_t kTokenSerial = uint64_t{1} << 63;

struct RequestId {
  std::string client;
  uint64_t serial = 0;
  uint32_t ttl_ms = 0;  // of a token

  bool is_token() const { return serial == kTokenSerial; }
  std::string option() const { return is_token() ? "ONCE" : "ID"; }
  // Turns a token, as the client wrote it, into the name under which it is stored.
  void bind_token(std::string_view user, uint32_t its_ttl_ms);
  // The same for the client's name of an ID.
  void bind_name(std::string_view user);
  // Whether this is an ID without a user, as nodes send it before Capability::kUserIds.
  bool is_shared() const;
  // The name of the shared entry that stands in for the user's own. It is empty if there can be none.
  std::string_view shared_name() const;
  // The argument of kClaimId.
  std::string encode_claim(uint64_t hash) const;
  bool operator==(const RequestId&) const = default;
};

// Longer replies are not kept: that the command took effect is.
inline constexpr size_t kMaxRememberedBytes = size_t{1} << 20;

// Tells the commands of one serial apart: a hash of the words, and of those of a transaction's commands before.
uint64_t hash_command(std::span<const std::string_view> words, uint64_t before = 0);

struct Remembered {
  uint64_t serial = 0;
  uint64_t command = 0;                              // its hash
  resp::Protocol protocol = resp::Protocol::kResp2;  // of the reply
  bool kept = true;                                  // the reply is
  bool aborted = false;                              // of EXEC: a watched key had changed
  std::vector<size_t> reply_ends;                    // of EXEC: of its commands' replies, each where it ends
  std::string reply;
  int64_t expire_at_ms = 0;  // of a token

  // Of EXEC: the reply is one error that stands for the whole transaction.
  bool refused() const { return reply_ends.empty() && !reply.empty(); }
  std::string encode() const;
  // nullopt: malformed.
  static std::optional<Remembered> decode(std::string_view bytes);
};

std::string older_serial_error(uint64_t serial, uint64_t latest);
// What to answer a request that is not to be executed, given what is remembered of its client: nothing if the reply is
// to be repeated, else the error that says why not. nullopt: the request is new.
std::optional<std::string> check_repetition(const Remembered& last, uint64_t serial, uint64_t command,
                                            resp::Protocol protocol);

}  // namespace capstan
