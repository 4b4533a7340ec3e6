#include "server/execution/replies/reply_window.h"

#include <algorithm>
#include <utility>

namespace capstan {

bool ReplyWindow::is_held_full(const Task& task) const {
  const auto held = held_.find({task.shard, task.level()});
  return held != held_.end() && held->second.bytes >= kWindowBytes;
}

size_t ReplyWindow::in_transit(Destination to) const {
  const auto transit = in_transit_.find({to.number, to.remote});
  return transit != in_transit_.end() ? transit->second.unacknowledged.bytes : 0;
}

size_t ReplyWindow::in_transit_to_workers() const {
  if (total_ == 0) return 0;
  size_t bytes = 0;
  for (const auto& [destination, transit] : in_transit_) {
    const bool is_remote = destination.second;
    if (!is_remote) bytes += transit.unacknowledged.bytes;
  }
  return bytes;
}

size_t ReplyWindow::bytes_of(uint64_t client) const {
  const auto use = clients_.find(client);
  return use != clients_.end() ? use->second.bytes : 0;
}

void ReplyWindow::charge(size_t& count, uint64_t client, size_t bytes) {
  if (total_ == 0 && !has_waiters_) clients_.clear();
  ClientUse& use = clients_[client];
  use = {use.bytes + bytes, bytes};
  count += bytes;
  total_ += bytes;
}

void ReplyWindow::release(size_t& count, uint64_t client, size_t bytes) {
  constexpr size_t kMaxClients = 65536;
  const auto use = clients_.find(client);
  if (use != clients_.end()) use->second.bytes -= bytes;
  if (use != clients_.end() && use->second.bytes == 0 && clients_.size() > kMaxClients) clients_.erase(use);
  count -= bytes;
  total_ -= bytes;
  released_ = true;
}

ReplyWindow::Hold ReplyWindow::hold(const ClientShard& key, Level level, size_t bytes) {
  size_t& held = held_[{key.shard, level}].bytes;
  charge(held, key.client, bytes);
  return {&held, Release{this, key.client, bytes}};
}

uint64_t ReplyWindow::sent(Destination to, uint64_t client, size_t bytes) {
  Transit& transit = in_transit_[{to.number, to.remote}];
  charge(transit.unacknowledged.bytes, client, bytes);
  transit.sent += bytes;
  transit.replies.push_back({transit.sent, client, bytes});
  return transit.sent;
}

void ReplyWindow::acknowledged(Destination by, uint64_t total) {
  Transit& transit = in_transit_[{by.number, by.remote}];
  if (total != UINT64_MAX) transit.arrived = std::max(transit.arrived, total);
  released_ = true;
  for (; !transit.replies.empty() && transit.replies.front().total <= total; transit.replies.pop_front())
    release(transit.unacknowledged.bytes, transit.replies.front().client, transit.replies.front().bytes);
  while (!transit.entries.empty() && transit.entries.front().first < total) transit.entries.pop_front();
}

bool ReplyWindow::has_arrived(Destination at, uint64_t total) const {
  const auto transit = in_transit_.find({at.number, at.remote});
  return transit != in_transit_.end() && transit->second.arrived >= total;
}

bool ReplyWindow::exceeds_pace(const Task& task) const {
  const size_t burst_bytes = task.deadline.is_short() ? kBurstBytes / 2 : kBurstBytes;
  const auto found = paces_.find(ClientShard(task));
  return found != paces_.end() && found->second.under_way >= burst_bytes + found->second.speed.bytes() && task.writes();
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
  constexpr int64_t kTickMs = 100;
  constexpr int64_t kPeriodMs = 400;
  for (auto& [key, counts] : paces_) counts.speed.advance(kTickMs, kPeriodMs);
  absl::erase_if(paces_, [](const auto& each) { return each.second.under_way + each.second.speed.bytes() == 0; });
}

// A task that exceeds its pace waits for its link too, because acknowledgements end its wait.
void ReplyWindow::wait(const Task& task) {
  const Destination to = destination_of(task);
  Count& count =
      is_held_full(task) ? held_[{task.shard, task.level()}] : in_transit_[{to.number, to.remote}].unacknowledged;
  const auto use = clients_.find(task.reply_to.client);
  count.waiters.add(ClientShard(task), use != clients_.end() ? use->second.last_reply_bytes : 0);
  has_waiters_ = true;
}

void ReplyWindow::resume(absl::FunctionRef<void(const ClientShard&)> run) {
  released_ = false;
  const auto for_each_count = [this](auto visit) {
    for (auto& [key, count] : held_) visit(count);
    for (auto& [key, transit] : in_transit_) visit(transit.unacknowledged);
  };
  for_each_count([run](Count& count) { count.waiters.serve([&count] { return count.bytes < kWindowBytes; }, run); });
  has_waiters_ = false;
  for_each_count([this](const Count& count) { has_waiters_ |= !count.waiters.empty(); });
}

}  // namespace capstan
