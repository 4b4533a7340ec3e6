// A connection's command that proceeds in steps, and runs commands on shards between them (SYNC, MIGRATE). It lives in
// Session::blocked, so it ends with its connection. Every step starts from the event loop.
#pragma once

#include <functional>

#include "resp/reply_items.h"
#include "server/client/session.h"
#include "server/client/shard_calls.h"
#include "server/execution/timer.h"

namespace capstan {

class ShardJob : public BlockedCommand {
 public:
  explicit ShardJob(Session& session);

  void unblock(bool with_error, Unblocked done) final;

 protected:
  using ReplyStep = std::function<void(const resp::Reply&)>;

  // Replaces any step that is scheduled.
  void schedule(Action step, int64_t delay_ms = 0) { timer_.start(delay_ms, std::move(step)); }
  // Runs the command at the level of the job. Errors go to `step` too.
  void run_on_shard(ShardId shard, Database database, std::initializer_list<std::string_view> words, ReplyStep step);
  // Both destroy the job.
  void finish(std::string_view reply);
  virtual void fail(std::string_view error);

  Session& session_;

 private:
  const LaterReply later_;
  const Consistency consistency_;
  ShardCalls calls_;
  Timer timer_;
};

// A reply of RDB.READ that is neither null nor an error.
struct DumpedPiece {
  explicit DumpedPiece(const resp::Reply& reply);

  std::string_view cursor;
  std::string_view version;
  int64_t expire_at_ms;
  std::string_view bytes;
};

}  // namespace capstan
