// Sends the commands of one worker's clients to the connections that run MONITOR, on any worker of the node.
#pragma once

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
  void change_monitors(int change);
  void count_monitor(unsigned worker, int change);

  ClientHost& host_;
  std::vector<int> monitors_;  // by worker
};

}  // namespace capstan
