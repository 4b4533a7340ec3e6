// Makes requests take turns while large replies fill the share of their clients' node (docs/reference/clients.md,
// "Taking turns"). A turn reserves the expected size of the reply until that reaches the ReplyWindow or the connection.
// A request waits only before it starts, so it holds no locks. Belongs to the worker.
#pragma once

#include <map>

#include "server/execution/replies/paused_clients.h"
#include "server/execution/replies/reply_sizes.h"
#include "server/execution/replies/reply_window.h"
#include "server/execution/timeouts.h"
#include "server/memory/client_buffers.h"
#include "server/memory/share_turns.h"

namespace capstan {

class Shard;

class ReplyTurns {
 public:
  ReplyTurns(TurnContext& turn, Timeouts& timeouts, const ReplyWindow& window)
      : turn_(turn), timeouts_(timeouts), window_(window) {}

  // `unsent` counts the replies at all connections of the node, and outlives this object.
  void configure(uint64_t limit, const ShareCounters& unsent) {
    limit_ = limit;
    unsent_ = &unsent;
  }
  // Whether commands may run without asking admits(). The few that are still on their way from a paused client may too.
  bool is_open() const { return waiting_ == 0 && reserved_ + unsent_bytes() < limit_; }
  size_t waiting_clients() const { return waiting_; }
  static bool may_wait(const Task& task);
  // False: resume() will run the task's queue. `shard`, if given, is the task's, and tells the size of its keys.
  bool admits(Task& task, Shard* shard = nullptr) {
    return (sizes_.empty() && paused_.empty()) || take_turn(task, shard);
  }
  // The task is in the line, or is being run for its turn.
  bool has_waited(const Task& task) const;
  // Gives the task a turn at once.
  void grant(const Task& task) { reserve(task, sizes_.expected(task.reply_to.client, task.spec)); }
  // The task's reply is likely to be large. Returns false if the task has a turn for such a reply already.
  bool expect_large(const Task& task);
  // Call it after each slice of a read, which holds `bytes` so far. Returns false if the read has outgrown its turn
  // while the share is full. It must then drop its progress, and wait for a larger turn.
  bool continues_long_read(const Task& task, uint64_t bytes);
  void note_reply(const Task& task, size_t bytes) {
    if (bytes >= ReplyWindow::kLargeReplyBytes || !sizes_.empty() || !turns_.empty()) [[unlikely]]
      end_turn(task, bytes);
  }
  // Ends the task's turn without a reply. Returns what it had reserved.
  uint64_t release(const Task& task);
  // Of the replies at all connections of the node.
  uint64_t unsent_bytes() const { return unsent_->bytes.load(std::memory_order_relaxed); }
  // The unsent replies that unsent_bytes() leaves out because their clients are slow. Stalled clients are in neither.
  uint64_t slow_bytes() const { return unsent_->slow_bytes.load(std::memory_order_relaxed); }
  PausedClients& paused() { return paused_; }

  // --- for other nodes, which know of this node's connections only what it reports
  uint64_t used_percent() const { return unsent_bytes() * 100 / limit_; }
  uint64_t holders() const { return unsent_->holders.load(std::memory_order_relaxed); }
  // These take another node's figures. It sends its holders first, and 0 percent when it has room.
  void set_holders(unsigned node, uint64_t holders) { destinations_[node].holders = holders; }
  void set_full(unsigned node, uint64_t percent);

  // Call it in every loop iteration.
  void resume(absl::FunctionRef<void(const ClientShard&)> run);
  // When resume() is due, on the monotonic clock. Other workers free memory without a message.
  int64_t next_resume_ms() const;

 private:
  static constexpr unsigned kThisNode = ~0u;
  static inline const ShareCounters kNothingUnsent;

  struct Turn {
    uint64_t bytes = 0;
    int64_t at_ms = 0;
  };
  // The clients of one node.
  struct Destination {
    ShareTurns<ClientShard> turns;
    // The last report of another node, with the bytes scaled to this node's share.
    uint64_t unsent_bytes = 0;
    uint64_t holders = 0;
    int64_t reported_ms = 0;
  };

  static unsigned node_of(const Task& task) { return task.remote ? task.remote->node : kThisNode; }
  static std::pair<ClientShard, uint64_t> turn_key(const Task& task) {
    return {ClientShard(task), task.reply_to.place};
  }
  ShareState state_of(unsigned node, const Destination& destination) const;
  uint64_t predict(const Task& task, Shard* shard);
  bool take_turn(Task& task, Shard* shard);
  bool is_running_out_of_time(Task& task, bool has_waited);
  void reserve(const Task& task, uint64_t bytes);
  void end_turn(const Task& task, size_t bytes);
  void note_large(const Task& task, uint64_t bytes, const ShareState& share);
  void count_waiting();
  void forget_old();

  TurnContext& turn_;
  Timeouts& timeouts_;
  const ReplyWindow& window_;
  uint64_t limit_ = uint64_t{1} << 40;
  const ShareCounters* unsent_ = &kNothingUnsent;
  ReplySizes sizes_;
  PausedClients paused_;
  absl::flat_hash_map<std::pair<ClientShard, uint64_t>, Turn> turns_;  // by queue and place
  uint64_t reserved_ = 0;                                              // by turns_
  std::map<unsigned, Destination> destinations_;
  size_t waiting_ = 0;  // in the lines of destinations_
  int64_t next_check_ms_ = 0;
};

}  // namespace capstan
