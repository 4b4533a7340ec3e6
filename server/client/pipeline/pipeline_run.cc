#include "server/client/pipeline/pipeline_run.h"

#include <algorithm>

#include "server/client/client_host.h"
#include "server/client/redirector.h"
#include "server/commands/data/common/scan_across_shards.h"
#include "server/execution/executor.h"
#include "server/execution/transaction_runner.h"
#include "server/execution/transactions/coordinator.h"
#include "server/execution/transactions/transaction_queue.h"
#include "server/table/command_info.h"
#include "server/table/key_positions.h"

namespace capstan {
namespace {

// Repeating the read here could show it a later write of the run.
constexpr std::string_view kLostReadReply = "-TRYAGAIN the leader was lost before it answered the read\r\n";

void finish_request(ClientHost& host, Task& task, std::string_view reply) {
  task.on_done ? task.on_done(host, task, reply) : host.deliver(task.reply_to, reply, 0);
}

bool fits_run(const CommandSpec& spec, Router::Words words) {
  if ((spec.scope != Scope::kShard && spec.scope != Scope::kSplit) ||
      (spec.flags & (kAdmin | kChangeFeed | kNoMulti)) != 0 ||
      spec.is(kShowsVersion | kResolvesSiblings | kChangesImportMarks) || may_block(spec, words))
    return false;
  return spec.is(kInvokesScript) || has_keys(spec);
}

// DBSIZE, RANDOMKEY and SCAN.
bool is_quick_scan(const CommandSpec& spec) {
  return spec.scope == Scope::kEveryShard && spec.is(kSpansKeyspace) &&
         (spec.flags & (kReadonly | kAdmin)) == kReadonly &&
         ((spec.flags & kFast) != 0 || spec.join == Join::kPick || ScanAcrossShards::applies_to(spec));
}

// Returns false if both have the option, with different values.
template <typename Option>
bool merge_option(Option& merged, const Option& added, const Option& unset = {}) {
  if (merged == unset) merged = added;
  return added == unset || merged == added;
}

// A request loses nothing by the options of others: if they cannot be met, the run returns, or only they get the error.
bool merge_options(Consistency& merged, const Consistency& added) {
  merged.session |= added.session;
  return merge_option(merged.write, added.write) && merge_option(merged.read, added.read) &&
         merge_option(merged.after, added.after) && merge_option(merged.max_age_ms, added.max_age_ms, int64_t{-1});
}

bool are_alike(const Task& first, const Task& other) {
  return first.consistency.timeout_ms == other.consistency.timeout_ms &&
         first.consistency.has_default_timeout == other.consistency.has_default_timeout &&
         first.protocol == other.protocol && first.options.for_branches() == other.options.for_branches() &&
         first.caller == other.caller && first.tracks_keys == other.tracks_keys;
}

bool has_all_leaders(const Pipeline::Request& request, ClientHost& host) {
  if (request.step.target != RequestStep::kSeveralShards) return host.has_leader(request.step.target);
  bool all = true;
  request.task->for_each_command([&](const CommandSpec& spec, Database, Router::Words words) {
    for_each_key(spec, words, [&](size_t i) { all &= host.has_leader(host.router().shard_of(words[i])); });
    if (spec.scope == Scope::kEveryShard)
      all &= std::ranges::all_of(host.slot_table().ranges(),
                                 [&](const auto& each) { return host.has_leader(each.shard); });
  });
  return all;
}

// See RunHomes. On slow disks, a run keeps its locks longer than one from another home waits for them, so all share a
// home. `used` is one of the run's own shards.
ShardId choose_home(ClientHost& host, ShardId used) {
  constexpr int64_t kSlowSyncNs = 20'000'000;
  const auto& shards = host.executor().shards().observe();
  const bool is_slow = host.settings().cluster && !shards.empty() && shards[0]->journal().last_sync_ns() >= kSlowSyncNs;
  ShardId home = host.has_leader(0) ? 0 : used;
  if (home == 0 && (is_slow || host.run_homes().shares_home(host.turn().monotonic_now_ms()))) return home;
  for (const SlotTable::Range& range : host.slot_table().ranges()) {
    if (host.settings().cluster && !host.redirector().leads(range.shard)) continue;
    home = range.shard;
    if (host.owner(range.shard) == host.index()) break;
  }
  return home;
}

}  // namespace

void fail_request(ClientHost& host, Task& task, std::string_view error) {
  if (auto* const block = task.as<Transaction>()) {
    block->refused = true;
    block->reply_ends.clear();
  }
  finish_request(host, task, error);
}

bool PipelineRun::takes(const Task& task, ClientHost& host) {
  const bool is_single = task.as<OwnedArguments>() != nullptr;
  if (is_single && is_publication(*task.spec)) return true;
  const Consistency& options = task.consistency;
  if (options.level != Level::kStrong || options.importer != 0 || options.trace.sampled) return false;
  // A scan takes no locks, so it cannot be a part of a request that is atomic.
  if (is_single && is_quick_scan(*task.spec)) return !task.options.confined && !task.consistency.id;
  bool all = true;
  task.for_each_command([&](const CommandSpec& spec, Database, Router::Words words) {
    all &= is_publication(spec) || fits_run(spec, words);
    // At the run's home, a script could use other shards.
    all &= !task.options.confined || !spec.is(kInvokesScript) ||
           script_stays_in_one_shard(task, spec, words, host.router());
  });
  return all;
}

size_t PipelineRun::count_fitting(ClientHost& host, std::span<Pipeline::Request* const> requests, size_t max_commands) {
  constexpr size_t kMaxBytes = size_t{1} << 20;
  const Task* first_on_keys = nullptr;
  Consistency options;
  size_t commands = 0;
  size_t weight = 0;
  const auto fits = [&](const Pipeline::Request* request) {
    const Task& task = *request->task;
    commands += std::max<size_t>(task.commands().size(), 1);
    weight += batch_weight(task, host.router());
    if (commands > max_commands || weight > kMaxBytes || request->table_epoch != host.slot_table().epoch())
      return false;
    if (!request->step.uses_shards()) return true;
    if (first_on_keys == nullptr) first_on_keys = &task;
    return are_alike(*first_on_keys, task) && merge_options(options, task.consistency) &&
           has_all_leaders(*request, host);
  };
  return static_cast<size_t>(std::ranges::find_if_not(requests, fits) - requests.begin());
}

// The coordinator publishes the messages, so this node only counts its subscribers.
std::unique_ptr<Task> PipelineRun::pack(ClientHost& host) {
  Run all;
  all.commands.reserve(requests.size());
  const Task* last_on_keys = nullptr;
  Consistency options;
  for (const Pipeline::Request& request : requests) {
    const Task& task = *request.task;
    const auto first = static_cast<uint32_t>(all.commands.size());
    task.for_each_command([&all](const CommandSpec& spec, Database in, auto) { all.commands.push_back({&spec, in}); });
    const bool is_lone_read = task.as<OwnedArguments>() != nullptr && !request.step.has_effect &&
                              !task.consistency.id && task.spec->scope != Scope::kEveryShard;
    all.lone_reads.resize(all.commands.size(), is_lone_read ? 1 : 0);
    if (request.step.is_publication()) {
      subscribers.push_back({host.pubsub().count_receivers(task.words()[1], task.spec->keys.first != 0), nullptr});
      continue;
    }
    last_on_keys = &task;
    CHECK(merge_options(options, task.consistency));
    if (!task.consistency.id) continue;
    all.identities.push_back({first, static_cast<uint32_t>(all.commands.size()) - first,
                              task.as<Transaction>() != nullptr, *task.consistency.id, request_identity(task).hash});
  }
  swap_arguments(all);
  CHECK(last_on_keys != nullptr, "runs rule 1: publications alone need no run");
  const Task& last = *last_on_keys;
  options.timeout_ms = last.consistency.timeout_ms;
  options.has_default_timeout = last.consistency.has_default_timeout;
  auto run =
      std::make_unique<Task>(Task{last, choose_home(host, last.shard), std::move(options), nullptr, std::move(all)});
  run->options.confined = false;
  run->arrived_ms = requests[0].task->arrived_ms;
  run->max_reply_bytes = std::min(run->max_reply_bytes, kMaxBatchReplyBytes);
  run->spans = true;
  if (last.caller && run->invokes_script()) run->caller = last.caller;
  return run;
}

void PipelineRun::swap_arguments(Run& run) {
  auto next = run.commands.begin();
  for (const Pipeline::Request& request : requests) {
    if (auto* const block = request.task->as<Transaction>()) {
      for (TransactionCommand& each : block->commands) std::swap(each.arguments, (next++)->arguments);
    } else {
      std::swap(*request.task->as<OwnedArguments>(), (next++)->arguments);
    }
  }
}

void PipelineRun::answer(ClientHost& host, const Run& run, std::string_view replies) {
  static const std::string not_applied = encode_error(kNotAppliedError);
  auto next_end = run.reply_ends.begin();
  auto next_subscribers = subscribers.begin();
  size_t end = 0;
  for (Pipeline::Request& request : requests) {
    Task& task = *request.task;
    if (run.ending == Run::Ending::kUncertain) {
      fail_request(host, task, request.step.has_effect || task.consistency.id ? replies : kLostReadReply);
      continue;
    }
    const size_t begin = end;
    bool is_applied = true;
    task.for_each_command([&](const CommandSpec&, Database, auto) {
      is_applied &= replies.substr(end, *next_end - end) != not_applied;
      end = *next_end++;
      if (auto* const block = task.as<Transaction>()) block->reply_ends.push_back(end - begin);
    });
    const std::string_view reply = replies.substr(begin, end - begin);
    const std::string_view missed_quorum = replies.substr(run.reply_ends.back());
    if (request.step.is_publication()) {
      host.pubsub().reply_receivers(*next_subscribers++, task.reply_to);
    } else if (hash_in(reply) != 0) {  // the run's answer was lost, and its receipt lacks this reply
      task.ticket.expected_hash = hash_in(reply);
      if (!request.step.has_script) task.caller.reset();
      host.submit_to_owner(std::move(request.task));
    } else if (!is_applied) {
      fail_request(host, task, not_applied);
    } else if (!missed_quorum.empty() && task.consistency.write.is_set() &&
               (task.as<Transaction>() != nullptr || !reply.starts_with('-'))) {
      fail_request(host, task, missed_quorum);
    } else {
      finish_request(host, task, reply);
    }
  }
}

}  // namespace capstan
