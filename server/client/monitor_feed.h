// Sends the commands of one worker's clients to the connections that run MONITOR, on any worker of the node. A
// monitor gets the lines of all workers in the order in which they were sent.
#pragma once

#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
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

  // A transaction's commands are shown when it has run, so the calls of its scripts have to wait for them.
  // `position` is the script's among the commands of the shard part. The calls may come from any worker.
  void hold_script_calls(uint64_t client);
  void send_script_call(uint64_t client, uint32_t position, const std::string& line);
  void release_script_calls(uint64_t client, uint32_t last_position);
  // Sends all that are left, and holds no further ones.
  void stop_holding(uint64_t client) {
    if (!held_.empty()) [[unlikely]]
      release_script_calls(client, kAllPositions);
  }

 private:
  static constexpr uint32_t kAllPositions = UINT32_MAX;

  struct HeldCalls {
    std::multimap<uint32_t, std::string> lines;  // by position
    size_t bytes = 0;
  };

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
  // Any thread. Returns the lines to send now, or nullopt if this worker holds no calls for the client.
  std::optional<std::vector<std::string>> add_held_call(uint64_t client, uint32_t position, const std::string& line);

  ClientHost& host_;
  std::vector<std::vector<uint64_t>> monitors_;  // client ids, by worker
  std::mutex inbox_mutex_;
  std::vector<Line> inbox_;  // for this worker's monitors
  std::mutex held_mutex_;
  std::map<uint64_t, HeldCalls> held_;  // by client; only this worker adds and removes clients
};

}  // namespace capstan
