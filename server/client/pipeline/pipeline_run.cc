#include "server/client/pipeline/pipeline_run.h"

#include <algorithm>

#include "server/client/client_host.h"
#include "server/execution/transactions/coordinator.h"
#include "server/table/key_positions.h"

namespace capstan {
namespace {

// Repeating the read here could show it a later write of the run.
constexpr std::string_view kLostReadReply = "-TRYAGAIN the leader was lost before it answered the read\r\n";

void finish_request(ClientHost& host, Task& task, std::string_view reply) {
  task.on_done ? task.on_done(host, task, reply) : host.deliver(task.reply_to, reply, 0);
}

}  // namespace

void QueuedRequest::fail(ClientHost& host, std::string_view error) const {
  if (auto* const block = task->as<Transaction>()) {
    block->refused = true;
    block->reply_ends.clear();
  }
  finish_request(host, *task, error);
}

bool PipelineRun::takes(const CommandSpec& spec, Router::Words words, const Router& router) {
  if ((spec.scope != Scope::kShard && spec.scope != Scope::kSplit) ||
      (spec.flags & (kAdmin | kChangeFeed | kNoMulti)) != 0 ||
      spec.is(kShowsVersion | kResolvesSiblings | kChangesImportMarks) || may_block(spec, words))
    return false;
  return spec.is(kInvokesScript) || (has_keys(spec) && (spec.scope == Scope::kSplit || router.only_shard(spec, words)));
}

bool PipelineRun::takes(const Consistency& consistency) {
  return consistency.level == Level::kStrong && !consistency.needs_task() && !consistency.write.is_set() &&
         !consistency.read.is_set();
}

bool PipelineRun::are_alike(const Task& first, const Task& other) {
  return first.consistency.timeout_ms == other.consistency.timeout_ms && first.protocol == other.protocol &&
         first.no_touch == other.no_touch && first.caller == other.caller;
}

std::unique_ptr<Task> PipelineRun::pack(ShardId home) {
  Run all;
  all.commands.reserve(requests.size());
  for (const QueuedRequest& request : requests)
    request.task->for_each_command([&all](const CommandSpec& spec, Database in, auto) {
      all.commands.push_back({&spec, in});
    });
  swap_arguments(all);
  const Task& last = *requests.back().task;
  auto run = std::make_unique<Task>(Task{last, home, last.consistency, nullptr, std::move(all)});
  run->max_reply_bytes = std::min(run->max_reply_bytes, kMaxBatchReplyBytes);
  run->spans = true;
  if (last.caller && run->invokes_script()) run->caller = last.caller;
  return run;
}

void PipelineRun::swap_arguments(Run& run) {
  auto next = run.commands.begin();
  for (const QueuedRequest& request : requests) {
    if (auto* const block = request.task->as<Transaction>()) {
      for (TransactionCommand& each : block->commands) std::swap(each.arguments, (next++)->arguments);
    } else {
      std::swap(*request.task->as<OwnedArguments>(), (next++)->arguments);
    }
  }
}

void PipelineRun::answer(ClientHost& host, const Run& run, std::string_view replies) const {
  static const std::string not_applied = encode_error(kNotAppliedError);
  auto next_end = run.reply_ends.begin();
  size_t end = 0;
  for (const QueuedRequest& request : requests) {
    Task& task = *request.task;
    if (run.ending == Run::Ending::kUncertain) {
      request.fail(host, task.writes() ? replies : kLostReadReply);
      continue;
    }
    const size_t begin = end;
    bool is_applied = true;
    task.for_each_command([&](const CommandSpec&, Database, auto) {
      is_applied &= replies.substr(end, *next_end - end) != not_applied;
      end = *next_end++;
      if (auto* const block = task.as<Transaction>()) block->reply_ends.push_back(end - begin);
    });
    is_applied ? finish_request(host, task, replies.substr(begin, end - begin)) : request.fail(host, not_applied);
  }
}

}  // namespace capstan
