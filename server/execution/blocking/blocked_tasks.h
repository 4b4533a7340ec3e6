// Tasks of blocking commands that have found nothing (Outcome::kBlock) and wait for keys to get elements: in the order
// in which they came, also where they waited on another node before. Bookkeeping alone: who runs them again is
// blocking_queue.h.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>
#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <bitset>
#include <compare>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "quorum/model/record.h"
#include "server/execution/task.h"
#include "server/shard/commands/record_observer.h"
#include "server/shard/transactions/run_limits.h"

namespace capstan {

class BlockedTasks final : public RecordObserver {
 public:
  // What a task waits for: elements of that kind, in the database that has the client's number.
  struct Key {
    Database database = 0;
    std::string name;
    ElementKind kind = ElementKind::kPosition;
    auto operator<=>(const Key&) const = default;
    template <typename H>
    friend H AbslHashValue(H h, const Key& key) {
      return H::combine(std::move(h), key.database, key.name, key.kind);
    }
  };
  // Of a task in the order of all; the default is before the first.
  struct Turn {
    int64_t since_ms = 0;
    uint64_t number = 0;
    auto operator<=>(const Turn&) const = default;
  };

  bool empty() const { return tasks_.empty(); }
  // See RunLimits::FindWaiters.
  bool has_waiters(Database database, std::string_view name, RunLimits::KeyVisitor visit_destination) const;

  // Preconditions: its state is an Awaited, blocked_since_ms is set, and its caller has no other task here.
  // `databases` is its shard's map.
  void add(std::unique_ptr<Task> task, DatabaseMap databases = {}, int64_t now_ms = 0);

  // A key becomes ready when STRONG commands can see new elements in it: at the proposal of this node's own records,
  // and when another node's weak write is applied. So does a stream that is removed or loses a consumer group, and
  // after SWAPDB every key. A new pending entry counts while a task waits to claim one.
  bool wants_records() const override { return !empty(); }
  void on_proposal(const Record& record, bool) override { wake_waiters(record); }
  void on_applied(const Record& record) override {
    if (!record.dot.log.agreed()) wake_waiters(record);
  }
  // A waiter for the key has met a lock, or was passed over. The key becomes ready again with retry_deferred().
  void defer(const Key& key) { deferred_.insert(key); }
  void retry_deferred();
  // Keeps the lock until the key is served again, or has no waiter left.
  void keep_lock(const Key& key, std::unique_ptr<Lock> lock) { queues_.at(key).lock = std::move(lock); }
  // Call it before the shards close.
  void release_locks() {
    for (auto& [key, queue] : queues_) queue.lock.reset();
  }
  // The task has found nothing at the key. If it may claim a pending entry later, the key becomes ready at that time.
  void schedule_claim(const Task& task, const Key& key, int64_t now_ms);
  void wake_claimers(int64_t now_ms);
  bool any_ready() const { return !ready_.empty(); }
  // Takes the key out that became ready first.
  std::optional<Key> next_ready();

  // The first behind `turn` that waits for the key, and its turn; nullptr: there is none.
  Task* next(const Key& key, Turn& turn) const;

  // Precondition: it is there.
  std::unique_ptr<Task> take(Turn turn);
  // Of a client of this node, or a call of another node. nullptr: it does not wait here.
  std::unique_ptr<Task> take_of_client(const ClientShard& key) { return take_of({0, key.client, key.shard}); }
  std::unique_ptr<Task> take_of_call(unsigned node, uint64_t call) { return take_of({node + 1, call, 0}); }
  // The shard's tasks that have a STRONG ID of the same client, with a serial up to `last_serial`.
  std::vector<std::unique_ptr<Task>> take_requests(ShardId shard, const std::string& client, uint64_t last_serial);
  // One whose time is up; nullptr: there is none.
  std::unique_ptr<Task> take_overdue(int64_t now_ms);
  // All that are like this, in their order.
  template <typename Predicate>
  std::vector<std::unique_ptr<Task>> take_if(Predicate predicate);

  // When the first one's time is up; INT64_MAX: never.
  int64_t next_deadline_ms() const { return deadlines_.empty() ? INT64_MAX : deadlines_.begin()->first; }
  // When wake_claimers() has work; INT64_MAX: never.
  int64_t next_claim_ms() const { return claim_times_.empty() ? INT64_MAX : claim_times_.begin()->first; }

 private:
  // {0, client, shard}, or {node + 1, call, 0}.
  using Caller = std::tuple<unsigned, uint64_t, ShardId>;
  // The shard, client and serial of a STRONG ID.
  using Request = std::tuple<ShardId, std::string, uint64_t, Turn>;
  struct Queue {
    absl::btree_set<Turn> turns;
    bool ready = false;
    size_t claimers = 0;  // of `turns`
    int64_t claim_ms = INT64_MAX;
    std::unique_ptr<Lock> lock;
  };

  static Caller caller(const Task& task);
  static std::vector<Key> keys(const Task& task);
  // INT64_MAX: none.
  static int64_t deadline_ms(const Task& task);
  std::unique_ptr<Task> take_of(const Caller& caller);
  void wake_waiters(const Record& record);
  void wake_waiters_of(const KeyEffect& effect, Database database);
  void make_ready(const Key& key, Queue& queue);

  absl::btree_map<Turn, std::unique_ptr<Task>> tasks_;
  absl::flat_hash_map<Key, Queue> queues_;
  absl::flat_hash_map<Caller, Turn> callers_;
  absl::btree_set<std::pair<int64_t, Turn>> deadlines_;
  absl::btree_set<std::pair<int64_t, Key>> claim_times_;
  absl::btree_set<Request> requests_;
  std::deque<Key> ready_;
  absl::flat_hash_set<Key> deferred_;
  // Both since there were last no tasks. A record does not name its shard, so with swapped databases it wakes the
  // waiters for its keys in all databases. Those whose key is still empty go on waiting.
  std::bitset<kUserDatabases> awaited_databases_;
  bool swapped_ = false;
};

template <typename Predicate>
std::vector<std::unique_ptr<Task>> BlockedTasks::take_if(Predicate predicate) {
  std::vector<Turn> turns;
  for (const auto& [turn, task] : tasks_) {
    if (predicate(*task)) turns.push_back(turn);
  }
  std::vector<std::unique_ptr<Task>> taken;
  for (const Turn& turn : turns) taken.push_back(take(turn));
  return taken;
}

}  // namespace capstan
