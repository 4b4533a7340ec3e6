#include "server/execution/transactions/transaction_queue.h"

#include <algorithm>

#include "server/execution/forwarding/forwarding.h"
#include "server/table/key_positions.h"

namespace capstan {
namespace {

constexpr size_t kMaxBatchRequests = 256;
constexpr size_t kMaxBatchBytes = size_t{1} << 20;

// The scripts of a batch take their rounds one after the other.
bool takes_own_rounds(const SpanningRequest& request) { return request.has_scripts && !request.task->is_run(); }

// One request that finds its keys locked makes its whole batch fail, so they then try one by one.
bool goes_in_batches(const SpanningRequest& request) {
  constexpr unsigned kConflictsInBatches = 3;
  return request.may_batch && request.conflicts < kConflictsInBatches;
}

bool fits_batch(const SpanningRequest& request, const TransactionQueue::Batch& batch) {
  const SpanningRequest& first = *batch.requests[0];
  return goes_in_batches(first) && first.task->shard == request.task->shard && first.writes == request.writes &&
         first.task->is_run() == request.task->is_run() && first.has_scripts == request.has_scripts &&
         (takes_own_rounds(request) || first.shards == request.shards) && batch.requests.size() < kMaxBatchRequests &&
         batch.bytes + request.weight <= kMaxBatchBytes;
}

// Reads need no commit, and scripts at the home may take long.
bool shares_commits(const SpanningRequest& request) {
  return request.task->is_run() && goes_in_batches(request) && request.writes && !request.has_scripts;
}

}  // namespace

// A script at the home takes a round for each call to another shard, while all locks are held. So do some
// commands.
size_t batch_weight(const Task& task, const Router& router) {
  constexpr size_t kScriptWeight = kMaxBatchBytes / 64;
  size_t weight = forwarded_bytes(task);
  task.for_each_command([&](const CommandSpec& spec, Database, Router::Words words) {
    const bool runs_at_home = spec.is(kInvokesScript) && !script_stays_in_one_shard(task, spec, words, router);
    if (runs_at_home || needs_rounds(spec, words, router)) weight += kScriptWeight;
  });
  return weight;
}

// A request may join a batch if it needs one round or runs scripts, and if nothing but its commands decides its
// outcome.
void describe_for_scheduling(SpanningRequest& request, const Router& router) {
  const Task& task = *request.task;
  const auto add_key = [&](Database database, std::string_view name, bool writes) {
    request.keys.emplace_back(database, name, writes);
    if (!task.is_run()) request.shards.push_back(router.shard_of(name));
  };
  const Consistency& consistency = task.consistency;
  request.writes = task.writes();
  if (task.spanning->decided) return;  // it takes no locks
  request.weight = batch_weight(task, router);
  request.may_batch = task.options.for_branches() == RequestOptions() && !consistency.needs_task() &&
                      !consistency.write.is_set() && !consistency.read.is_set();
  task.for_each_command([&](const CommandSpec& spec, Database database, Router::Words words) {
    request.has_scripts |=
        spec.is(kInvokesScript) && !(task.is_run() && script_stays_in_one_shard(task, spec, words, router));
    if (spec.scope == Scope::kConnection) return;
    const bool needs_one_round =
        (spec.flags & kScripting) == 0 && (spec.scope == Scope::kSplit || router.only_shard(spec, words));
    request.may_batch &= task.is_run() || spec.is(kInvokesScript) || needs_one_round;
    for_each_key(spec, words, [&](size_t i) { add_key(database, words[i], (spec.flags & kWrite) != 0); });
  });
  // NOLOOP needs the writer, and scripts their reader.
  request.may_batch &= !(task.tracks_keys && (request.writes || task.is_run() || request.has_scripts));
  request.may_batch &= task.watched_keys().empty();
  for (const WatchedKey& key : task.watched_keys()) add_key(key.database, key.name, false);
  std::ranges::sort(request.shards);
  request.shards.erase(std::unique(request.shards.begin(), request.shards.end()), request.shards.end());
}

void add_contended_keys(SpanningRequest& request) {
  for (const SpanningRequest::KeyUse& key : request.last_call_keys) {
    if (!std::ranges::contains(request.keys, key)) request.keys.push_back(key);
  }
}

void TransactionQueue::add(std::unique_ptr<SpanningRequest> request) {
  next_start_ms_ = std::min(next_start_ms_, request->not_before_ms);
  const auto is_older = [&request](const auto& other) { return other->age < request->age; };
  waiting_.insert(std::find_if(waiting_.rbegin(), waiting_.rend(), is_older).base(), std::move(request));
}

std::vector<TransactionQueue::Batch> TransactionQueue::take_startable(int64_t now_ms, Capacity capacity) {
  constexpr int64_t kClaimPollMs = 2;
  std::vector<Batch> batches;
  std::vector<const SpanningRequest*> passed_over;
  next_start_ms_ = INT64_MAX;
  for (auto at = waiting_.begin(); at != waiting_.end();) {
    const SpanningRequest& request = **at++;
    int64_t due_ms = std::max(request.not_before_ms, shares_commits(request) ? runs_wait_until_ms_ : 0);
    if (request.script_claim.is_waiting()) due_ms = now_ms + kClaimPollMs;
    if (due_ms > now_ms) {
      next_start_ms_ = std::min(next_start_ms_, due_ms);
      continue;
    }
    // A script joins only a batch that it would otherwise wait for.
    auto batch = std::ranges::find_if(batches, [&](const Batch& each) {
      return goes_in_batches(request) && fits_batch(request, each) &&
             (!takes_own_rounds(request) || (conflicts(request, std::nullopt) && !conflicts(request, each.number)));
    });
    const bool joins = batch != batches.end();
    if (!joins && (batches.size() >= capacity.transactions || (request.has_scripts && capacity.scripts == 0))) continue;
    if (request.has_large_script && !capacity.takes_large_script) continue;
    if (conflicts(request, joins ? std::optional(batch->number) : std::nullopt)) {
      use_keys(*passed_over.emplace_back(&request), kPassedOver);
      continue;
    }
    if (!joins) batch = batches.insert(batches.end(), Batch{++last_batch_});
    capacity.scripts -= request.has_scripts && !joins ? 1 : 0;
    capacity.takes_large_script &= !request.has_large_script;
    use_keys(request, batch->number);
    batch->bytes += request.weight;
    batch->requests.push_back(std::move(*std::prev(at)));
    waiting_.erase(std::prev(at));
  }
  for (const SpanningRequest* const request : passed_over) release_keys(*request, kPassedOver);
  for (const Batch& batch : batches) {
    if (!shares_commits(*batch.requests[0]) || batch.bytes > kMaxBatchBytes / 2) continue;
    awaited_batch_ = batch.number;
    runs_wait_until_ms_ = now_ms + capacity.run_delay_ms;
  }
  return batches;
}

void TransactionQueue::note_decision(uint64_t batch) {
  if (batch == awaited_batch_ && std::exchange(runs_wait_until_ms_, 0) != 0) look_again();
}

void TransactionQueue::release(uint64_t batch, const Requests& requests) {
  for (const auto& request : requests) release_keys(*request, batch);
  note_decision(batch);
  look_again();
}

TransactionQueue::Requests TransactionQueue::take_if(absl::FunctionRef<bool(const SpanningRequest&)> matches) {
  Requests taken;
  for (std::unique_ptr<SpanningRequest>& request : waiting_) {
    if (matches(*request)) taken.push_back(std::move(request));
  }
  waiting_.remove(nullptr);
  if (!taken.empty()) look_again();
  return taken;
}

// ---- keys in use

bool TransactionQueue::conflicts(const SpanningRequest& request, std::optional<uint64_t> own_batch) const {
  return std::ranges::any_of(request.keys, [&](const SpanningRequest::KeyUse& key) {
    const auto found = users_.find(key.hash);
    return found != users_.end() && std::ranges::any_of(found->second, [&](const User& user) {
             return user.batch != own_batch && (user.writes || key.writes);
           });
  });
}

void TransactionQueue::use_keys(const SpanningRequest& request, uint64_t batch) {
  for (const SpanningRequest::KeyUse& key : request.keys) {
    auto& users = users_[key.hash];
    const auto own = std::ranges::find(users, batch, &User::batch);
    (own != users.end() ? *own : users.emplace_back(User{batch, false})).writes |= key.writes;
  }
}

void TransactionQueue::release_keys(const SpanningRequest& request, uint64_t batch) {
  for (const SpanningRequest::KeyUse& key : request.keys) {
    const auto found = users_.find(key.hash);
    if (found == users_.end()) continue;
    auto& users = found->second;
    if (const auto own = std::ranges::find(users, batch, &User::batch); own != users.end()) users.erase(own);
    if (users.empty()) users_.erase(found);
  }
}

}  // namespace capstan
