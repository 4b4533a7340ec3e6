// The messages by which a follower gets a read index (docs/internals/model.md, "Reads at followers"):
//   readindex 1 <shard> ask <round>
//   readindex 1 <shard> grant <round> <term> <clock> <settled> <last index> <time>
//   readindex 1 <shard> decline <round>
#pragma once

#include <optional>
#include <span>
#include <string_view>

#include "base/ids.h"
#include "base/mutant.h"
#include "base/result.h"
#include "consensus/types.h"
#include "quorum/model/clock.h"
#include "resp/output_buffer.h"

namespace capstan {

inline constexpr std::string_view kReadIndexMessage = "readindex";

// The leader's state at a moment after the request arrived.
struct ReadGrant {
  consensus::Term term = 0;
  Clock clock;                // its applied clock, with the read index for the Raft log
  bool settled = false;       // all weak writes in `clock` have settled
  consensus::Index last = 0;  // of its log
  int64_t time_ms = 0;        // with which it compares TTLs
};

struct ReadIndexMessage {
  enum class Kind : uint8_t { kAsk, kGrant, kDecline };

  Kind kind = Kind::kAsk;
  uint64_t round = 0;
  ReadGrant grant = {};  // of kGrant

  void encode(ShardId shard, resp::OutputBuffer& out) const;
  // `words` is the whole message. kInvalid: malformed.
  static Result<ReadIndexMessage> decode(std::span<const std::string_view> words);
};

// Deliberate violations of the rules, which tests switch on one at a time.
enum class FollowerReadMutant : uint8_t { kNone, kDoesNotWaitForIndex, kShowsUnsettledWrites, kIgnoresLocks };

}  // namespace capstan
