#include "server/client/monitor_feed.h"

#include <algorithm>

#include "server/client/client_host.h"
#include "server/client/client_set.h"

namespace capstan {

void MonitorFeed::add(Connection& connection) {
  if (connection.session.has(kMonitoring)) return;
  connection.session.set(kMonitoring);
  announce(connection.session.id, true);
}

void MonitorFeed::remove(Connection& connection) {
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

// The line names its receivers, because a monitor that begins while it travels must not see it.
void MonitorFeed::send(const std::string& line) {
  for (unsigned i = 0; i < host_.workers(); ++i) {
    if (monitors_[i].empty()) continue;
    auto feed = [line, clients = monitors_[i]](ClientHost& worker) {
      for (const uint64_t client : clients) {
        Connection* const connection = worker.clients().find(client);
        if (connection != nullptr && connection->session.has(kMonitoring)) connection->push(line);
      }
    };
    i == host_.index() ? feed(host_) : host_.post(i, std::move(feed));
  }
}

}  // namespace capstan
