// Keeps a connection's STRONG reads in its input buffer until this follower has a read index for them
// (server/execution/reads/follower_reads.h). They then run on the fast path, without a Task. One ticket covers all the
// bytes that had arrived when it was taken. Belongs to the worker.
#pragma once

#include <vector>

#include "server/client/connection.h"
#include "server/execution/reads/follower_reads.h"

namespace capstan {

class ClientSet;
class Executor;

class StalledReads {
 public:
  StalledReads(Executor& executor, ClientSet& clients) : executor_(executor), clients_(clients) {}

  // For a read that the executor offers to run here, and that ends at byte `end` of the `size` bytes that are being
  // processed. After kWait the connection takes no commands, until resume().
  FollowerReads::Verdict admit(Connection& connection, Shard& shard, size_t end, size_t size);
  // Call it after the connection has processed that many bytes.
  static void input_consumed(Session& session, size_t bytes) {
    session.read_index.bytes -= std::min(bytes, session.read_index.bytes);
  }
  // Later reads must see what this command shows or changes, so they need a new ticket.
  static void drop_ticket(Session& session) { session.read_index.bytes = 0; }

  bool has_resumable() const { return !waiters_.empty() && has_news(); }
  void resume() {
    if (has_resumable()) resume_waiters();
  }

 private:
  struct Waiter {
    uint64_t client;
    ShardId shard;
  };

  bool has_news() const;
  void resume_waiters();

  Executor& executor_;
  ClientSet& clients_;
  std::vector<Waiter> waiters_;
  std::vector<Waiter> resuming_;
  uint64_t seen_changes_ = 0;
};

}  // namespace capstan
