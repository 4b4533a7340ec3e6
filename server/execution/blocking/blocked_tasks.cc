#include "server/execution/blocking/blocked_tasks.h"

#include <algorithm>
#include <atomic>

#include "base/check.h"
#include "formats/streams/stream_layout.h"
#include "server/commands/data/streams/awaited_claim.h"

namespace capstan {
namespace {

bool wakes_waiters(const KeyEffect& effect, ElementKind kind) {
  if (kind == ElementKind::kEntry && effect.remove) return true;
  return std::any_of(effect.elements.begin(), effect.elements.end(), [kind](const ElementEffect& element) {
    if (element.kind != kind) return false;
    const bool removes = element.action == ElementEffect::Action::kRemove;
    if (kind != ElementKind::kEntry) return !removes;
    return stream_section(element.id) == (removes ? StreamSection::kGroups : StreamSection::kEntries);
  });
}

const AwaitedClaim* awaited_claim(const Task& task) { return dynamic_cast<const AwaitedClaim*>(task.state.get()); }

bool puts_pending_entry(const KeyEffect& effect) {
  return std::any_of(effect.elements.begin(), effect.elements.end(), [](const ElementEffect& element) {
    return element.kind == ElementKind::kEntry && element.action == ElementEffect::Action::kPut &&
           stream_section(element.id) == StreamSection::kPending;
  });
}

}  // namespace

BlockedTasks::Caller BlockedTasks::caller(const Task& task) {
  if (task.remote) return {task.remote->node + 1, task.reply_to.place, 0};
  return {0, task.reply_to.client, task.shard};
}

std::vector<BlockedTasks::Key> BlockedTasks::keys(const Task& task) {
  std::vector<Key> keys;
  for (const std::string_view name : task.words().subspan(task.awaited().first_key, task.awaited().keys)) {
    keys.push_back({task.database, std::string(name), task.spec->elements});
  }
  return keys;
}

bool BlockedTasks::has_waiters(Database database, std::string_view name,
                               RunLimits::KeyVisitor visit_destination) const {
  if (empty()) return false;
  Key key{database, std::string(name), ElementKind::kPosition};
  if (const auto list = queues_.find(key); list != queues_.end()) {
    for (const Turn& turn : list->second.turns) {
      // A probe moves nothing. It wakes a transaction, which waits for the run's locks.
      if (const Task& task = *tasks_.at(turn); task.spec->is(kMovesElement) && !task.blocking->probe_waited_ms)
        visit_destination(task.words()[2]);
    }
    return true;
  }
  const auto awaits = [&](ElementKind kind) {
    key.kind = kind;
    return queues_.contains(key);
  };
  return awaits(ElementKind::kScore) || awaits(ElementKind::kEntry);
}

int64_t BlockedTasks::deadline_ms(const Task& task) {
  const int64_t timeout_ms = task.awaited().timeout_ms;
  return timeout_ms == 0 || timeout_ms > INT64_MAX - task.blocking->since_ms ? INT64_MAX
                                                                             : task.blocking->since_ms + timeout_ms;
}

void BlockedTasks::add(std::unique_ptr<Task> task, DatabaseMap databases, int64_t now_ms) {
  if (empty()) awaited_databases_.reset();
  awaited_databases_.set(task->database);
  swapped_ = (swapped_ && !empty()) || !databases.is_identity();
  // A split or merge can move the task to another worker, so all workers share the counter.
  static std::atomic<uint64_t> last_number = 0;
  if (task->blocking->number == 0) task->blocking.edit().number = ++last_number;
  const Turn turn{task->blocking->since_ms, task->blocking->number};
  for (const Key& key : keys(*task)) {
    Queue& queue = queues_[key];
    if (!queue.turns.insert(turn).second || awaited_claim(*task) == nullptr) continue;
    ++queue.claimers;
    schedule_claim(*task, key, now_ms);
  }
  if (const int64_t deadline = deadline_ms(*task); deadline != INT64_MAX) deadlines_.insert({deadline, turn});
  CHECK(callers_.emplace(caller(*task), turn).second);
  if (const auto& id = task->consistency.id) requests_.emplace(task->shard, id->client, id->serial, turn);
  tasks_.emplace(turn, std::move(task));
}

void BlockedTasks::make_ready(const Key& key, Queue& queue) {
  if (!std::exchange(queue.ready, true)) ready_.push_back(key);
}

void BlockedTasks::wake_waiters(const Record& record) {
  if (empty()) return;
  if (changes_database_map(record)) {
    swapped_ = true;
    for (auto& [key, queue] : queues_) make_ready(key, queue);
    return;
  }
  for (const Database database : record.clears) {
    for (auto& [key, queue] : queues_) {
      if ((swapped_ || key.database == database) && key.kind == ElementKind::kEntry) make_ready(key, queue);
    }
  }
  for (const KeyEffect& effect : record.keys) {
    if (!swapped_) wake_waiters_of(effect, effect.database);
    for (Database database = 0; swapped_ && database < kUserDatabases; ++database) {
      if (awaited_databases_[database]) wake_waiters_of(effect, database);
    }
  }
}

void BlockedTasks::wake_waiters_of(const KeyEffect& effect, Database database) {
  for (const ElementKind kind : {ElementKind::kPosition, ElementKind::kScore, ElementKind::kEntry}) {
    const bool wakes_all = wakes_waiters(effect, kind);
    if (!wakes_all && !(kind == ElementKind::kEntry && puts_pending_entry(effect))) continue;
    const auto queue = queues_.find(Key{database, std::string(effect.key), kind});
    if (queue != queues_.end() && (wakes_all || queue->second.claimers > 0)) make_ready(queue->first, queue->second);
  }
}

void BlockedTasks::retry_deferred() {
  for (const Key& key : std::exchange(deferred_, {})) {
    if (const auto queue = queues_.find(key); queue != queues_.end()) make_ready(key, queue->second);
  }
}

void BlockedTasks::schedule_claim(const Task& task, const Key& key, int64_t now_ms) {
  const AwaitedClaim* const claim = awaited_claim(task);
  if (claim == nullptr || !claim->claimable_in_ms) return;
  const int64_t due_ms = now_ms + std::max<int64_t>(*claim->claimable_in_ms, 1);
  Queue& queue = queues_.at(key);
  if (due_ms >= queue.claim_ms) return;
  claim_times_.erase({std::exchange(queue.claim_ms, due_ms), key});
  claim_times_.insert({due_ms, key});
}

void BlockedTasks::wake_claimers(int64_t now_ms) {
  for (; next_claim_ms() <= now_ms; claim_times_.erase(claim_times_.begin())) {
    const Key& key = claim_times_.begin()->second;
    Queue& queue = queues_.at(key);
    queue.claim_ms = INT64_MAX;
    make_ready(key, queue);
  }
}

std::optional<BlockedTasks::Key> BlockedTasks::next_ready() {
  if (ready_.empty()) return std::nullopt;
  Key key = std::move(ready_.front());
  ready_.pop_front();
  if (const auto queue = queues_.find(key); queue != queues_.end()) {
    queue->second.ready = false;
    queue->second.lock.reset();
  }
  return key;
}

Task* BlockedTasks::next(const Key& key, Turn& turn) const {
  const auto queue = queues_.find(key);
  if (queue == queues_.end()) return nullptr;
  const auto found = queue->second.turns.upper_bound(turn);
  if (found == queue->second.turns.end()) return nullptr;
  turn = *found;
  return tasks_.at(turn).get();
}

std::unique_ptr<Task> BlockedTasks::take(Turn turn) {
  const auto found = tasks_.find(turn);
  CHECK(found != tasks_.end());
  std::unique_ptr<Task> task = std::move(found->second);
  tasks_.erase(found);
  deadlines_.erase({deadline_ms(*task), turn});
  callers_.erase(caller(*task));
  if (const auto& id = task->consistency.id) requests_.erase({task->shard, id->client, id->serial, turn});
  for (const Key& key : keys(*task)) {
    const auto queue = queues_.find(key);
    if (queue == queues_.end() || queue->second.turns.erase(turn) == 0) continue;  // a key that it names twice
    if (awaited_claim(*task) != nullptr && --queue->second.claimers == 0)
      claim_times_.erase({std::exchange(queue->second.claim_ms, INT64_MAX), key});
    if (queue->second.turns.empty()) queues_.erase(queue);
  }
  return task;
}

std::unique_ptr<Task> BlockedTasks::take_of(const Caller& caller) {
  const auto found = callers_.find(caller);
  return found == callers_.end() ? nullptr : take(found->second);
}

std::vector<std::unique_ptr<Task>> BlockedTasks::take_requests(ShardId shard, const std::string& client,
                                                               uint64_t last_serial) {
  const Request first{shard, client, 0, {INT64_MIN, 0}};
  const Request last{shard, client, last_serial, {INT64_MAX, UINT64_MAX}};
  std::vector<std::unique_ptr<Task>> taken;
  for (auto at = requests_.lower_bound(first); at != requests_.end() && *at <= last; at = requests_.lower_bound(first))
    taken.push_back(take(std::get<Turn>(*at)));
  return taken;
}

std::unique_ptr<Task> BlockedTasks::take_overdue(int64_t now_ms) {
  return next_deadline_ms() > now_ms ? nullptr : take(deadlines_.begin()->second);
}

}  // namespace capstan
