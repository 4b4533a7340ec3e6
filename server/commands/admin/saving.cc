// SAVE, BGSAVE, BGREWRITEAOF, LASTSAVE: a durable checkpoint. Everything is durable by the journal already; a
// checkpoint flushes it to LMDB, so that the next start has nothing to read from the journal.
#include <memory>
#include <string>

#include "base/text.h"
#include "server/client/session.h"
#include "server/execution/executor.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/process/log.h"

namespace capstan {
namespace {

// Of one checkpoint; touched on the worker that began it.
struct Checkpoint {
  size_t left = 1;  // shards, and one more until every worker has counted its own
  Result<> result;
  std::function<void(Worker&, const Result<>&)> done;
};

void end_shard(Worker& caller, Checkpoint& checkpoint, const Result<>& result) {
  if (!result) checkpoint.result = result;
  if (--checkpoint.left > 0) return;
  if (!checkpoint.result) log_warning("a checkpoint failed: " + checkpoint.result.error().message);
  checkpoint.done(caller, checkpoint.result);
}

void begin_checkpoint(Worker& caller, std::function<void(Worker&, const Result<>&)> done) {
  auto checkpoint = std::make_shared<Checkpoint>();
  checkpoint->done = std::move(done);
  caller.on_every_worker(
      [checkpoint, caller_index = caller.index()](Worker& worker) {
        for (const auto& shard : worker.executor().shards()) {
          worker.post(caller_index, [checkpoint](Worker&) { ++checkpoint->left; });
          shard->checkpoint([checkpoint, caller_index, &worker](const Result<>& result) {
            worker.post(caller_index, [checkpoint, result](Worker& self) { end_shard(self, *checkpoint, result); });
          });
        }
      },
      [checkpoint](Worker& self) { end_shard(self, *checkpoint, {}); });
}

void end_save(Worker& worker, const Result<>& result) { worker.node().end_save(result.ok(), worker.now_ms()); }

Outcome reply_in_progress(Call& call) { return reply_error(call, "ERR Background save already in progress"); }

Outcome save(Call& call) {
  if (!call.node->begin_save()) return reply_in_progress(call);
  const LaterReply later(*call.session);
  begin_checkpoint(worker_of(*call.session), [later](Worker& worker, const Result<>& result) {
    end_save(worker, result);
    later.send(result ? resp::kOk : encode_error("ERR the checkpoint failed: " + result.error().message));
  });
  return Outcome::kLater;
}

Outcome bgsave(Call& call) {
  if (call.args.size() == 2 && same_word(call.args[1], "cancel")) {
    return reply_error(call, call.node->saving() ? "ERR Background saving is a flush, which cannot be cancelled"
                                                 : "ERR Background saving is currently not in progress or scheduled");
  }
  const bool scheduled = call.args.size() == 2 && same_word(call.args[1], "schedule");
  if (call.args.size() > 1 && !scheduled) return reply_syntax_error(call);
  if (!call.node->begin_save()) return reply_in_progress(call);
  begin_checkpoint(worker_of(*call.session), end_save);
  call.reply().simple("Background saving started");
  return Outcome::kDone;
}

// The journal is the append-only file, and a checkpoint is what shortens it.
Outcome bgrewriteaof(Call& call) {
  if (!call.node->begin_rewrite())
    return reply_error(call, "ERR Background append only file rewriting already in progress");
  begin_checkpoint(worker_of(*call.session), [](Worker& worker, const Result<>&) { worker.node().end_rewrite(); });
  call.reply().simple("Background append only file rewriting started");
  return Outcome::kDone;
}

Outcome lastsave(Call& call) {
  call.reply().integer(call.node->last_save_ms() / 1000);
  return Outcome::kDone;
}

constexpr CommandDefaults kDefaults = {.group = "server", .complexity = "O(N) for N changed rows"};

constexpr CommandSpec kCommands[] = {
    {.name = "bgrewriteaof",
     .arity = 1,
     .flags = kAdmin | kNoscript | kNoAsyncLoading,
     .run = bgrewriteaof,
     .since = "1.0.0",
     .summary = "Begins a flush to LMDB, after which the journal is shortened"},
    {.name = "bgsave",
     .arity = -1,
     .flags = kAdmin | kNoscript | kNoAsyncLoading,
     .run = bgsave,
     .since = "1.0.0",
     .summary = "Begins to flush everything to LMDB",
     .syntax = "[SCHEDULE|CANCEL]"},
    {.name = "lastsave",
     .arity = 1,
     .flags = kLoading | kStale | kFast,
     .run = lastsave,
     .categories = "admin dangerous",
     .since = "1.0.0",
     .complexity = "O(1)",
     .summary = "Replies the Unix time of the last SAVE or BGSAVE that ended well",
     .tips = "nondeterministic_output"},
    {.name = "save",
     .arity = 1,
     .flags = kAdmin | kNoscript | kNoAsyncLoading | kNoMulti | kAfterOthers,
     .run = save,
     .since = "1.0.0",
     .summary = "Flushes everything to LMDB, and replies when that is durable"},
};

}  // namespace

CommandFamily saving_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
