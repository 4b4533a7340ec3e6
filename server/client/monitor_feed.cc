#include "server/client/monitor_feed.h"

#include <algorithm>

#include "server/client/client_host.h"

namespace capstan {

void MonitorFeed::add(Connection& connection) {
  if (connection.session.has(kMonitoring)) return;
  connection.session.set(kMonitoring);
  change_monitors(1);
}

void MonitorFeed::remove(Connection& connection) {
  if (!connection.session.has(kMonitoring)) return;
  connection.session.set(kMonitoring, false);
  change_monitors(-1);
}

// Here at once, so that a connection sees its own next command.
void MonitorFeed::change_monitors(int change) {
  count_monitor(host_.index(), change);
  for (unsigned i = 0; i < host_.workers(); ++i) {
    if (i != host_.index())
      host_.post(i,
                 [self = host_.index(), change](ClientHost& worker) { worker.monitors().count_monitor(self, change); });
  }
}

void MonitorFeed::count_monitor(unsigned worker, int change) {
  monitors_[worker] += change;
  host_.set_flag(kMonitored, std::any_of(monitors_.begin(), monitors_.end(), [](int count) { return count > 0; }));
}

void MonitorFeed::send(const std::string& line) {
  const auto feed = [line](ClientHost& worker) {
    worker.clients().for_each([&line](Connection& connection) {
      if (connection.session.has(kMonitoring)) connection.push(line);
    });
  };
  for (unsigned i = 0; i < host_.workers(); ++i) {
    if (monitors_[i] == 0) continue;
    if (i == host_.index()) {
      feed(host_);
    } else {
      host_.post(i, feed);
    }
  }
}

}  // namespace capstan
