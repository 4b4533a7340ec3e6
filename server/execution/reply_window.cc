#include "server/execution/reply_window.h"

#include <algorithm>
#include <utility>

namespace capstan {

bool ReplyWindow::admits(const Waiter& waiter) const {
  const auto held = held_.find({waiter.key.shard, waiter.level});
  return (held == held_.end() || held->second < kWindowBytes) && in_transit(waiter.to) < kWindowBytes;
}

size_t ReplyWindow::in_transit(Destination to) const {
  const auto transit = in_transit_.find({to.number, to.remote});
  return transit != in_transit_.end() ? transit->second.unacknowledged : 0;
}

void ReplyWindow::charge(size_t& count, uint64_t client, size_t bytes) {
  constexpr size_t kMaxHeavyClients = 65536;
  if ((total_ == 0 && listed_.empty()) || heavy_clients_.size() == kMaxHeavyClients) heavy_clients_.clear();
  heavy_clients_.insert(client);
  count += bytes;
  total_ += bytes;
}

void ReplyWindow::release(size_t& count, size_t bytes) {
  count -= bytes;
  total_ -= bytes;
  released_ = true;
}

ReplyWindow::Hold ReplyWindow::hold(const ClientShard& key, Level level, size_t bytes) {
  size_t& held = held_[{key.shard, level}];
  charge(held, key.client, bytes);
  return {&held, Release{this, bytes}};
}

uint64_t ReplyWindow::sent(Destination to, uint64_t client, size_t bytes) {
  Transit& transit = in_transit_[{to.number, to.remote}];
  charge(transit.unacknowledged, client, bytes);
  return transit.sent += bytes;
}

void ReplyWindow::acknowledged(Destination by, uint64_t total) {
  Transit& transit = in_transit_[{by.number, by.remote}];
  const uint64_t left = transit.sent - std::min(total, transit.sent);
  if (left < transit.unacknowledged) release(transit.unacknowledged, transit.unacknowledged - left);
  for (; !transit.entries.empty() && transit.entries.front().first < total; transit.entries.pop_front())
    released_ = true;
}

bool ReplyWindow::exceeds_pace(const Task& task) const {
  const size_t burst_bytes = task.deadline.is_short() ? kBurstBytes / 2 : kBurstBytes;
  const auto found = paces_.find(ClientShard(task));
  return found != paces_.end() && found->second.under_way >= burst_bytes + found->second.arrived_lately &&
         task.writes();
}

ReplyWindow::PacedEntry ReplyWindow::pace(const ClientShard& key, size_t bytes) {
  Pace& counts = paces_[key];
  counts.under_way += bytes;
  return {&counts, Arrive{bytes}};
}

// Several entries share an acknowledgement. The remainder is too small to stop a connection.
uint64_t ReplyWindow::committed(unsigned node, PacedEntry entry) {
  Transit& transit = in_transit_[{node, true}];
  transit.unannounced += entry.get_deleter().bytes;
  transit.entries.emplace_back(transit.sent, std::move(entry));
  if (transit.unannounced < kBurstBytes / 8) return 0;
  transit.unannounced = 0;
  return ++transit.sent;
}

void ReplyWindow::age_paces() {
  for (auto& [key, counts] : paces_) counts.arrived_lately = counts.arrived_lately * 4 / 5;
  absl::erase_if(paces_, [](const auto& each) { return each.second.under_way + each.second.arrived_lately == 0; });
}

void ReplyWindow::wait(const Task& task) {
  const Waiter waiter(task);
  if (!listed_.insert(waiter.key).second) return;
  heavy_clients_.contains(waiter.key.client) ? waiting_.push_back(waiter) : waiting_.push_front(waiter);
}

// A queue that fills the window again goes behind those that have not had their turn.
void ReplyWindow::resume(absl::FunctionRef<void(const ClientShard&)> run) {
  released_ = false;
  std::deque<Waiter> passed_over;
  for (const Waiter& waiter : std::exchange(waiting_, {})) {
    if (admits(waiter)) {
      listed_.erase(waiter.key);
      run(waiter.key);
    } else {
      passed_over.push_back(waiter);
    }
  }
  waiting_.insert(waiting_.begin(), passed_over.begin(), passed_over.end());
}

}  // namespace capstan
