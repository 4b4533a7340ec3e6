// Makes requests take turns while large replies fill their share of memory (docs/clients.md, "Taking turns").
//
// The size of a reply is unknown beforehand. So a request needs a turn if its command has lately had a large reply,
// unless its client's replies to that command were small. A turn reserves the expected size until the reply reaches
// the ReplyWindow or the connection. A request waits only before it starts, so it holds no locks. Belongs to the
// worker.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <atomic>
#include <deque>
#include <map>

#include "server/execution/memory_share.h"
#include "server/execution/reply_window.h"
#include "server/execution/timeouts.h"

namespace capstan {

class ReplyTurns {
 public:
  ReplyTurns(TurnContext& turn, Timeouts& timeouts, const ReplyWindow& window)
      : turn_(turn), timeouts_(timeouts), window_(window) {}

  // `unsent` counts the replies at all connections of the node, and outlives this object.
  void configure(MemoryShare share, const std::atomic<uint64_t>& unsent) {
    share_ = share;
    unsent_ = &unsent;
  }
  // Whether commands may run without asking admits().
  bool is_open() const { return listed_.empty() && reserved_ + unsent() < share_.bytes; }
  static bool may_wait(const Task& task);
  // False: resume() will run the task's queue.
  bool admits(Task& task) { return expected_.empty() || take_turn(task); }
  // Gives the task a turn at once.
  void grant(const Task& task);
  bool has_turn(const Task& task) const { return turns_.contains({ClientShard(task), task.reply_to.place}); }
  // The task's reply is likely to be large.
  void expect_large(const Task& task);
  void note_reply(const Task& task, size_t bytes) {
    if (bytes >= ReplyWindow::kLargeReplyBytes || !turns_.empty()) [[unlikely]]
      end_turn(task, bytes);
  }

  // How much of the share this node's connections use.
  uint64_t used_percent() const { return unsent() * 100 / share_.bytes; }
  // Another node's used_percent(), or 0 if it has room.
  void set_full(unsigned node, uint64_t percent);

  // Call it in every loop iteration.
  void resume(absl::FunctionRef<void(const ClientShard&)> run);
  // When resume() is due, on the monotonic clock. Other workers free memory without a message.
  int64_t next_resume_ms() const;

 private:
  static constexpr unsigned kThisNode = ~0u;
  static inline const std::atomic<uint64_t> kNothingUnsent{0};

  using Caller = std::pair<uint64_t, const CommandSpec*>;  // a client and a command
  struct Size {
    size_t bytes = 0;
    int64_t at_ms = 0;
  };
  struct Waiter {
    ClientShard key;
    bool is_known;  // its client has had a large reply
    uint64_t arrival;
  };
  // The waiting clients of one node.
  struct Line {
    std::deque<Waiter> waiters;
    int64_t last_turn_ms = 0;
    Size unsent;  // as another node has reported, scaled to this node's share
    bool serves_newest = false;
    uint64_t tried_client = 0;  // the last unknown one that went ahead
    uint64_t tries_after = 0;   // the last arrival before such a client got a large reply
  };

  uint64_t unsent() const { return unsent_->load(std::memory_order_relaxed); }
  static unsigned node_of(const Task& task) { return task.remote ? task.remote->node : kThisNode; }
  uint64_t load(unsigned node, const Line& line) const;
  bool has_room(unsigned node, const Line& line) const {
    return share_.admits(load(node, line), turn_.monotonic_now_ms() - line.last_turn_ms);
  }
  bool take_turn(Task& task);
  void end_turn(const Task& task, size_t bytes);
  static ClientShard take_next(Line& line);
  void forget_old();

  TurnContext& turn_;
  Timeouts& timeouts_;
  const ReplyWindow& window_;
  MemoryShare share_;
  const std::atomic<uint64_t>* unsent_ = &kNothingUnsent;
  absl::flat_hash_map<const CommandSpec*, Size> expected_;
  absl::flat_hash_map<Caller, unsigned> turns_needed_;                 // small replies until the caller needs no turn
  absl::flat_hash_map<std::pair<ClientShard, uint64_t>, Size> turns_;  // by queue and place
  uint64_t reserved_ = 0;                                              // by turns_
  std::map<unsigned, Line> lines_;
  absl::flat_hash_set<ClientShard> listed_;  // in lines_
  std::optional<ClientShard> resumed_;
  uint64_t arrivals_ = 0;
  int64_t next_check_ms_ = 0;
};

}  // namespace capstan
