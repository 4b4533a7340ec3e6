#include "tools/commands/cluster/move_watcher.h"

#include <algorithm>
#include <thread>

namespace capstan::tools {

double copied_share(const Json& move) {
  return std::min(1.0, move.at("keys-copied").get<double>() / std::max(1.0, move.at("keys").get<double>()));
}

MoveWatcher::MoveWatcher(const GlobalOptions& options, ServerConnection& server)
    : nodes_{options.server}, bar_(!options.json) {
  for (const Json& node : server.call_for_rows({"CAPSTAN", "NODES"})) {
    nodes_.push_back(options.server.at(node.at("address")));
  }
}

void MoveWatcher::wait(const Finished& finished) {
  poll([&](ServerConnection& server, Json moves) {
    if (!moves.empty() && is_transfer(moves.back())) moves.erase(moves.size() - 1);
    if (finished(server, moves)) return true;
    show(moves);
    return false;
  });
  bar_.show(1, "done");
}

void MoveWatcher::poll(const Finished& finished) {
  constexpr std::chrono::milliseconds kPollInterval(200);
  for (size_t failures = 0;;) {
    try {
      for (ServerConnection server(nodes_.front());; std::this_thread::sleep_for(kPollInterval)) {
        if (finished(server, server.call_for_rows({"CAPSTAN", "MOVES"}))) return;
        failures = 0;
      }
    } catch (const std::runtime_error& error) {  // a lost connection or an error reply
      if (++failures == nodes_.size()) {
        throw ConnectionError(std::string("the change was accepted, but no node reports its progress: ") +
                              error.what());
      }
      std::rotate(nodes_.begin(), nodes_.begin() + 1, nodes_.end());
    }
  }
}

void MoveWatcher::show(const Json& moves) {
  constexpr double kCopyShare = 0.9;  // the rest of a move is the membership change
  double remaining = 0;               // in shards
  std::set<std::string> awaited;
  for (const Json& move : moves) {
    shards_.insert(move.at("shard").get<int64_t>());
    remaining += 1 - kCopyShare * copied_share(move);
    for (const Json& node : move.at("waiting-for")) awaited.insert(node.get<std::string>());
  }
  if (shards_.empty()) return bar_.show(0, "waiting for the cluster");
  std::string detail =
      std::to_string(shards_.size() - moves.size()) + " of " + std::to_string(shards_.size()) + " shards";
  if (!awaited.empty()) detail += ", waiting for " + cell_text(awaited);
  bar_.show(1 - remaining / static_cast<double>(shards_.size()), detail);
}

}  // namespace capstan::tools
