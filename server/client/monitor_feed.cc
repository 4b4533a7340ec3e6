#include "server/client/monitor_feed.h"

#include <algorithm>
#include <ranges>
#include <utility>

#include "server/client/client_host.h"
#include "server/client/client_set.h"

namespace capstan {

void MonitorFeed::add(Connection& connection) {
  if (connection.session.has(kMonitoring)) return;
  connection.session.set(kMonitoring);
  announce(connection.session.id, true);
}

void MonitorFeed::remove(Connection& connection) {
  stop_holding(connection.session.id);
  if (!connection.session.has(kMonitoring)) return;
  connection.session.set(kMonitoring, false);
  announce(connection.session.id, false);
}

// This worker learns of it at once, so that a connection sees its own next command.
void MonitorFeed::announce(uint64_t client, bool monitors) {
  const auto note = [self = host_.index(), client, monitors](ClientHost& worker) {
    worker.monitors().note_monitor(self, client, monitors);
  };
  for (unsigned i = 0; i < host_.workers(); ++i) i == host_.index() ? note(host_) : host_.post(i, note);
}

void MonitorFeed::note_monitor(unsigned worker, uint64_t client, bool monitors) {
  std::erase(monitors_[worker], client);
  if (monitors) monitors_[worker].push_back(client);
  host_.set_flag(kMonitored, std::ranges::any_of(monitors_, [](const auto& clients) { return !clients.empty(); }));
}

// Messages of different workers have no order, so a message only says that the inbox has lines.
void MonitorFeed::send(const std::string& line) {
  const auto deliver = [](ClientHost& worker) { worker.monitors().deliver_inbox(); };
  for (unsigned i = 0; i < host_.workers(); ++i) {
    if (monitors_[i].empty()) continue;
    host_.shared().host(i).monitors().add_to_inbox({line, monitors_[i]});
    i == host_.index() ? deliver(host_) : host_.post(i, deliver);
  }
}

void MonitorFeed::hold_script_calls(uint64_t client) {
  const std::lock_guard lock(held_mutex_);
  held_.try_emplace(client);
}

void MonitorFeed::send_script_call(uint64_t client, uint32_t position, const std::string& line) {
  for (unsigned i = 0; i < host_.workers(); ++i) {
    const auto due = host_.shared().host(i).monitors().add_held_call(client, position, line);
    if (!due) continue;
    for (const std::string& each : *due) send(each);
    return;
  }
  send(line);
}

// A script may make any number of calls, so the order gives way to a bound on memory.
std::optional<std::vector<std::string>> MonitorFeed::add_held_call(uint64_t client, uint32_t position,
                                                                   const std::string& line) {
  constexpr size_t kMaxHeldBytes = 4 << 20;
  const std::lock_guard lock(held_mutex_);
  const auto found = held_.find(client);
  if (found == held_.end()) return std::nullopt;
  HeldCalls& held = found->second;
  held.lines.emplace(position, line);
  held.bytes += line.size();
  if (held.bytes <= kMaxHeldBytes) return std::vector<std::string>();
  return std::exchange(held, {}).lines | std::views::values | std::views::as_rvalue | std::ranges::to<std::vector>();
}

void MonitorFeed::release_script_calls(uint64_t client, uint32_t last_position) {
  const auto found = held_.find(client);
  if (found == held_.end()) return;
  std::vector<std::string> due;
  std::unique_lock lock(held_mutex_);
  auto& lines = found->second.lines;
  while (!lines.empty() && lines.begin()->first <= last_position)
    due.push_back(std::move(lines.extract(lines.begin()).mapped()));
  if (last_position == kAllPositions) held_.erase(found);
  lock.unlock();
  for (const std::string& line : due) send(line);
}

void MonitorFeed::add_to_inbox(Line line) {
  const std::lock_guard lock(inbox_mutex_);
  inbox_.push_back(std::move(line));
}

void MonitorFeed::deliver_inbox() {
  std::unique_lock lock(inbox_mutex_);
  const std::vector<Line> lines = std::exchange(inbox_, {});
  lock.unlock();
  for (const Line& line : lines) {
    for (const uint64_t client : line.clients) {
      Connection* const connection = host_.clients().find(client);
      if (connection != nullptr && connection->session.has(kMonitoring)) connection->push(line.text);
    }
  }
}

}  // namespace capstan
