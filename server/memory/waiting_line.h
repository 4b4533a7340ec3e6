// The order in which clients get their turns when they wait for memory. Every such wait uses this class. It does no
// I/O and reads no clock.
//
// Smaller requests pass the oldest one until together they have taken as much as it wants. So a client that wants
// little does not wait behind a crowd that wants much, and no client starves. Among requests of about the same size the
// newest one passes, because the crowd before it may consist of clients that never read. A client that asks again
// during its own turn does not count as new.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/flat_hash_map.h>
#include <absl/functional/function_ref.h>

#include <algorithm>
#include <bit>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

namespace capstan {

template <typename Key>
class WaitingLine {
 public:
  using Run = absl::FunctionRef<void(const Key&)>;

  // At most so many turns pass the oldest waiter, however small they are.
  static constexpr uint64_t kMaxPasses = 1024;

  bool empty() const { return waiters_.empty(); }
  size_t size() const { return waiters_.size(); }
  bool contains(const Key& key) const { return waiters_.contains(key); }
  // What the key waits for, or has its turn for; 0 for other keys.
  uint64_t wanted_by(const Key& key) const {
    if (turn_ && turn_->key == key) return turn_->wanted;
    const auto found = waiters_.find(key);
    return found != waiters_.end() ? found->second.wanted : 0;
  }

  // A key that is waiting keeps its place.
  void add(const Key& key, uint64_t wanted) {
    const bool is_returning = turn_ && turn_->key == key;
    const auto [waiter, is_new] = waiters_.try_emplace(key, Waiter{wanted, arrivals_ + 1, is_returning});
    waiter->second.is_confirmed = true;
    if (!is_new) return;
    ++arrivals_;
    if (is_serving_) {
      added_while_serving_.push_back(key);
    } else {
      insert_in_order(key, waiter->second);
    }
  }

  void remove(const Key& key) {
    const auto found = waiters_.find(key);
    if (found == waiters_.end()) return;
    if (!by_arrival_.empty() && by_arrival_.begin()->first == found->second.arrival) {
      passed_bytes_ = 0;
      passes_ = 0;
    }
    by_arrival_.erase(found->second.arrival);
    by_size_.erase(found->second.rank());
    waiters_.erase(found);
  }

  // What the waiter whose turn is next wants, and what the smallest waiter wants. nullopt: nobody can be served.
  std::optional<uint64_t> next_wanted() const {
    return by_arrival_.empty() ? std::nullopt : std::optional(waiters_.at(next()).wanted);
  }
  std::optional<uint64_t> least_wanted() const {
    return by_size_.empty() ? std::nullopt : std::optional(waiters_.at(smallest()).wanted);
  }

  // Gives turns while `has_room` accepts what the next waiter wants. Waiters that want less than `fair_part()` go in
  // any case. A turn removes the key and calls `run`, which may add keys again; these wait for the next call.
  void serve(absl::FunctionRef<bool(uint64_t wanted)> has_room, absl::FunctionRef<uint64_t()> fair_part, Run run) {
    is_serving_ = true;
    while (!by_arrival_.empty()) {
      if (*least_wanted() < fair_part()) {
        give_turn(smallest(), run);
      } else if (has_room(*next_wanted())) {
        give_turn(next(), run);
      } else {
        break;
      }
    }
    is_serving_ = false;
    for (const Key& key : std::exchange(added_while_serving_, {})) {
      if (const auto found = waiters_.find(key); found != waiters_.end()) insert_in_order(key, found->second);
    }
  }
  // The same for memory that is either available to everybody or to nobody.
  void serve(absl::FunctionRef<bool()> has_room, Run run) {
    serve([has_room](uint64_t) { return has_room(); }, [] { return uint64_t{0}; }, run);
  }
  // Gives one turn. Precondition: the line is not empty, and is not being served.
  void serve_one(Run run) { give_turn(next(), run); }
  // Returns true once, if `run` is being called for this key's turn.
  bool take_turn(const Key& key) { return turn_ && turn_->key == key && !std::exchange(turn_->is_taken, true); }

  // Calls `run` for every waiter, without a turn, so that it can check its timeout. A waiter keeps its place if `run`
  // adds it again, and leaves otherwise.
  void revisit(Run run) {
    std::vector<Key> keys;
    keys.reserve(by_arrival_.size());
    for (const auto& [arrival, key] : by_arrival_) keys.push_back(key);
    for (const Key& key : keys) {
      if (const auto found = waiters_.find(key); found != waiters_.end()) found->second.is_confirmed = false;
      run(key);
      if (const auto found = waiters_.find(key); found != waiters_.end() && !found->second.is_confirmed) remove(key);
    }
  }

 private:
  // Sizes within a power of two are equal. New waiters then come first, newest first, and returning ones in order.
  using Rank = std::pair<int, int64_t>;

  struct Waiter {
    uint64_t wanted;
    int64_t arrival;
    bool is_returning;
    bool is_confirmed = true;  // see revisit()

    Rank rank() const { return {std::bit_width(wanted), is_returning ? arrival : -arrival}; }
  };
  struct Turn {
    Key key;
    uint64_t wanted;
    bool is_taken = false;
  };

  const Key& oldest() const { return by_arrival_.begin()->second; }
  const Key& smallest() const { return by_size_.begin()->second; }
  const Key& next() const {
    const uint64_t owed = waiters_.at(oldest()).wanted;
    return passed_bytes_ >= owed || passes_ >= kMaxPasses ? oldest() : smallest();
  }

  void insert_in_order(const Key& key, const Waiter& waiter) {
    by_arrival_.try_emplace(waiter.arrival, key);
    by_size_.try_emplace(waiter.rank(), key);
  }

  // Takes a copy of the key, because it removes the original.
  void give_turn(const Key key, Run run) {
    turn_ = Turn{key, waiters_.at(key).wanted};
    passed_bytes_ += turn_->wanted;
    ++passes_;
    remove(key);
    run(key);
    turn_.reset();
  }

  absl::flat_hash_map<Key, Waiter> waiters_;
  absl::btree_map<int64_t, Key> by_arrival_;
  absl::btree_map<Rank, Key> by_size_;
  std::vector<Key> added_while_serving_;  // in waiters_, but not yet in the two orders
  std::optional<Turn> turn_;
  int64_t arrivals_ = 0;
  uint64_t passed_bytes_ = 0;  // by turns since the oldest waiter became the oldest
  uint64_t passes_ = 0;
  bool is_serving_ = false;
};

}  // namespace capstan
