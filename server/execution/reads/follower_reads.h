// Decides when a follower may evaluate a STRONG read itself (docs/internals/model.md, "Reads at followers"). A read
// takes a ticket when it arrives. One request for a read index then serves all tickets that were taken before it was
// sent.
//
// Forwarding is always correct too. So after any trouble a shard's reads are forwarded, until a request that no read
// waits for has succeeded. Belongs to the worker.
#pragma once

#include <absl/container/btree_map.h>

#include <deque>
#include <optional>

#include "server/execution/reads/read_index_messages.h"
#include "server/execution/session_tracker.h"

namespace capstan {

class SlotGate;

struct ReadIndexRequest {
  uint64_t round;
  unsigned node;
  int64_t sent_ms;
  int64_t deadline_ms;
  std::optional<ReadGrant> grant = std::nullopt;  // it is waiting to be applied
};

// The newest request whose read index is applied.
struct ConfirmedRead {
  uint64_t round;  // 0: reads are forwarded
  consensus::Index index;
  consensus::Index last;
  int64_t time_ms;
};

struct FollowedShard {
  std::deque<ReadIndexRequest> requests;
  ConfirmedRead confirmed = {};
  uint64_t wanted = 0;  // the newest ticket that waits
  uint64_t sent_round = 0;
  int64_t used_ms = 0;
  int64_t retry_ms = 0;  // no request before then

  int64_t request_due_ms() const;
};

class FollowerReads {
 public:
  using Ticket = uint64_t;  // never 0
  struct Verdict {
    enum class Kind : uint8_t { kRun, kWait, kForward };
    Kind kind = Kind::kForward;
    int64_t now_ms = 0;  // of kRun: the time for the evaluation
  };

  // The references outlive the object. `seed` differs at every start, so that no earlier start's answer fits.
  FollowerReads(const ExecutorHost& host, const ShardSet& shards, const SessionTracker& sessions, const SlotGate& gate,
                uint64_t seed)
      : host_(host), shards_(shards), sessions_(sessions), gate_(gate), next_round_(seed / 2 + 1) {}

  // Whether the command is worth a ticket. If the shard's reads are being forwarded, this may start a request.
  bool offers(Shard& shard, const CommandSpec& spec, const BasicConsistency& consistency) {
    return (spec.flags & kDecidingFlags) == kReadonly && consistency.level == Level::kStrong &&
           offers_read(shard, spec, consistency);
  }
  Ticket ticket() const { return next_round_; }
  // After kWait, a request is sent if none covers the ticket. Ask again when changes() has grown.
  Verdict check(Shard& shard, Ticket ticket, uint64_t client);
  // For a weak command that waits for a commit. A grant tells of it sooner than the leader would by itself.
  void ask_for_commit(Shard& shard);
  uint64_t changes() const { return changes_; }

  // Takes the term and the index of kCommitMessage. kInvalid: malformed.
  Result<> on_commit(Shard& shard, std::span<const std::string_view> words) const;
  // A grant or a refusal.
  void on_answer(unsigned node, Shard& shard, ReadIndexMessage answer);

  // --- the loop
  // Before messages leave.
  void send_requests() {
    if (!followed_.empty()) send_due_requests();
  }
  // After the Raft groups have advanced.
  void advance() {
    if (!followed_.empty()) advance_all();
  }
  // On the monotonic clock; INT64_MAX: never.
  int64_t next_request_ms() const;

 private:
  static constexpr uint32_t kDecidingFlags =
      kReadonly | kWrite | kMayReplicate | kScripting | kBlocking | kAdmin | kChangeFeed;

  bool offers_read(Shard& shard, const CommandSpec& spec, const BasicConsistency& consistency);
  bool can_follow(Shard& shard) const;
  Verdict verdict_at(Shard& shard, const ConfirmedRead& confirmed) const;
  void send_due_requests();
  void advance_all();
  void confirm_applied(Shard& shard, FollowedShard& followed);
  void fall_back(FollowedShard& followed);

  const ExecutorHost& host_;
  const ShardSet& shards_;
  const SessionTracker& sessions_;
  const SlotGate& gate_;
  absl::btree_map<ShardId, FollowedShard> followed_;  // the shards that have had reads lately
  uint64_t next_round_;
  uint64_t changes_ = 0;
};

}  // namespace capstan
