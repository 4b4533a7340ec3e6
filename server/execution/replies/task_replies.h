// Sends the reply of a finished task to its client, on this node or another.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <memory>
#include <set>
#include <string_view>

#include "server/execution/replies/following_replies.h"
#include "server/execution/replies/reply_turns.h"
#include "server/execution/replies/reply_window.h"
#include "server/execution/timeouts.h"

namespace capstan {

inline constexpr std::string_view kLeaderLostError =
    "UNCERTAIN the shard's leader was lost before the outcome was known: the command may have taken effect";

inline constexpr std::string_view kOvertakenError =
    "TRYAGAIN the reply was lost, and a later write of this connection may have taken effect";

// A leader sends its commit index ahead of its answers, so that the calling follower applies a write before its client
// gets the reply: commit 1 <shard> <term> <index>.
inline constexpr std::string_view kCommitMessage = "commit";

// Writes an error as the task's whole reply, and returns kDone. A write that may have run before gets UNCERTAIN.
TaskOutcome refuse_task(Task& task, resp::OutputBuffer& out, std::string_view message);
// The reply of a blocking command that was ended before it got anything; kNo: its time was up.
void write_unblocked(Unblock how, resp::Protocol protocol, resp::OutputBuffer& out);
inline constexpr std::string_view kUnblockedReply = "-UNBLOCKED client unblocked via CLIENT UNBLOCK";

// The id under which this node knows a client of another node. The high bits name that node.
uint64_t remote_client_id(unsigned node, uint64_t client);

class TaskReplies {
 public:
  TaskReplies(const ExecutorHost& host, const ShardSet& shards, Timeouts& timeouts)
      : host_(host), shards_(shards), timeouts_(timeouts) {}

  void complete(std::unique_ptr<Task> task, std::string_view reply);
  // `weight`: for Join::kPick.
  void complete(std::unique_ptr<Task> task, std::string_view reply, uint64_t weight);
  void fail(std::unique_ptr<Task> task, std::string_view message);
  // Call it right after the reply to `first` has left. `node`: the calling node, unless the client is on this one.
  void complete_following(Shard& shard, const RequestOrigin& first, std::optional<unsigned> node,
                          const FollowingReplies& replies);

  // The Raft entry of another node's call has committed.
  void note_commit(const Task& task, ReplyWindow::PacedEntry entry);
  // The node acknowledges the returned total once it has all answers that were sent before.
  uint64_t ask_for_acknowledgement(unsigned node, ShardId shard);
  ReplyWindow& window() { return window_; }
  const ReplyWindow& window() const { return window_; }
  ReplyTurns& turns() { return turns_; }
  bool is_open() const { return window_.is_open() && turns_.is_open(); }
  // Tells the nodes that hold back large answers when there is room again, and until then repeats that there is none.
  // Call it in every loop iteration.
  void announce_room();
  // When that or ReplyTurns::resume() is due, on the monotonic clock.
  int64_t next_turn_ms() const;
  // Takes the words of a kWindowMessage that follow the shard. kInvalid: malformed.
  Result<> on_window_message(unsigned node, ShardId shard, std::span<const std::string_view> words,
                             absl::FunctionRef<void(uint64_t client)> grant_turn);
  // Sends a kWindowMessage.
  void send_turns_message(unsigned node, ShardId shard, std::string_view kind, uint64_t number);

 private:
  void acknowledge(unsigned node, ShardId shard, uint64_t total);
  void report_full(unsigned node, ShardId shard);
  void send_commit(unsigned node, Shard& shard);
  void send_window_message(unsigned node, ShardId shard, std::string_view kind, uint64_t total);

  const ExecutorHost& host_;
  const ShardSet& shards_;
  Timeouts& timeouts_;
  ReplyWindow window_;
  ReplyTurns turns_{host_.turn, timeouts_, window_};
  std::set<std::pair<unsigned, ShardId>> told_full_;
  int64_t next_report_ms_ = 0;
  absl::flat_hash_map<std::pair<unsigned, ShardId>, consensus::Index> sent_commits_;  // by node and shard
};

}  // namespace capstan
