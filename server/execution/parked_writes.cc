#include "server/execution/parked_writes.h"

#include <algorithm>

namespace capstan {

std::optional<int64_t> ParkedWrites::park(const ClientShard& key, int64_t now_ms) {
  const auto [found, is_new] = lines_.try_emplace(key.shard);
  Line& line = found->second;
  if (is_new || turn_ == key) line.moved_ms = now_ms;
  if (turn_ == key) {
    turn_.reset();
    return std::nullopt;
  }
  if (line.members.insert(key).second) line.order.push_back(key);
  return line.moved_ms;
}

bool ParkedWrites::can_resume() const {
  return std::ranges::any_of(lines_, [this](const auto& line) { return !shards_.peek(line.first).overloaded(); });
}

// A queue that has to wait on parks itself again, so a whole pass keeps the order and drops the queues that are gone.
void ParkedWrites::resume(int64_t now_ms, absl::FunctionRef<void(const ClientShard&)> run) {
  constexpr int64_t kCheckIntervalMs = 10;
  if (lines_.empty()) return;
  const bool checks = now_ms >= next_check_ms_;
  if (checks) next_check_ms_ = now_ms + kCheckIntervalMs;
  const auto run_first = [&](Line& line, bool has_turn) {
    const ClientShard key = line.order.front();
    line.order.pop_front();
    line.members.erase(key);
    if (has_turn) turn_ = key;
    run(key);
    turn_.reset();
  };
  for (auto& [shard, line] : lines_) {
    while (!line.order.empty() && !shards_.peek(shard).overloaded()) run_first(line, true);
    for (size_t left = checks ? line.order.size() : 0; left > 0; --left) run_first(line, false);
  }
  std::erase_if(lines_, [](const auto& line) { return line.second.order.empty(); });
}

}  // namespace capstan
