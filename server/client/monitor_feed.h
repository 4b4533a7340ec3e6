// Sends the commands of one worker's clients to the connections that run MONITOR, on any worker of the node. A
// monitor gets the lines of all workers in the order in which they were sent.
#pragma once

#include <cstdint>
#include <mutex>
#include <string>
#include <vector>

namespace capstan {

class ClientHost;
class Connection;

class MonitorFeed {
 public:
  MonitorFeed(ClientHost& host, unsigned workers) : host_(host), monitors_(workers) {}

  // Both may be called repeatedly. They keep the flag kMonitored up to date on every worker.
  void add(Connection& connection);
  void remove(Connection& connection);
  // `line`: from monitor_line().
  void send(const std::string& line);

 private:
  // It names its receivers, because a monitor that begins while it travels must not see it.
  struct Line {
    std::string text;
    std::vector<uint64_t> clients;
  };

  void announce(uint64_t client, bool monitors);
  void note_monitor(unsigned worker, uint64_t client, bool monitors);
  // Any thread.
  void add_to_inbox(Line line);
  void deliver_inbox();

  ClientHost& host_;
  std::vector<std::vector<uint64_t>> monitors_;  // client ids, by worker
  std::mutex inbox_mutex_;
  std::vector<Line> inbox_;  // for this worker's monitors
};

}  // namespace capstan
