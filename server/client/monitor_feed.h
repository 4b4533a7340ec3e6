// Sends the commands of one worker's clients to the connections that run MONITOR, on any worker of the node.
#pragma once

#include <cstdint>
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
  void announce(uint64_t client, bool monitors);
  void note_monitor(unsigned worker, uint64_t client, bool monitors);

  ClientHost& host_;
  std::vector<std::vector<uint64_t>> monitors_;  // client ids, by worker
};

}  // namespace capstan
