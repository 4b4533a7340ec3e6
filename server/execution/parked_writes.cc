#include "server/execution/parked_writes.h"

#include <algorithm>

namespace capstan {

std::optional<int64_t> ParkedWrites::park(const ClientShard& key, Level level, int64_t now_ms) {
  Line& line = lines_[key.shard].lines[line_of(level)];
  if (!line.moved_ms || turn_ == key) line.moved_ms = now_ms;
  if (turn_ == key) {
    turn_.reset();
    return std::nullopt;
  }
  if (line.members.insert(key).second) line.order.push_back(key);
  return line.moved_ms;
}

std::optional<size_t> ParkedWrites::next_line(ShardId shard, const ShardLines& parked) const {
  for (const size_t index : {1 - parked.last_served, parked.last_served}) {
    const Line& line = parked.lines[index];
    if (!line.order.empty() && !shards_.peek(shard).overloaded(line.level)) return index;
  }
  return std::nullopt;
}

bool ParkedWrites::can_resume() const {
  return std::ranges::any_of(lines_,
                             [this](const auto& each) { return next_line(each.first, each.second).has_value(); });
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
  for (auto& [shard, parked] : lines_) {
    while (const std::optional<size_t> index = next_line(shard, parked)) {
      parked.last_served = *index;
      run_first(parked.lines[*index], true);
    }
    for (Line& line : parked.lines) {
      for (size_t left = checks ? line.order.size() : 0; left > 0; --left) run_first(line, false);
      if (line.order.empty()) line.moved_ms.reset();
    }
  }
  std::erase_if(lines_, [](const auto& each) {
    return std::ranges::all_of(each.second.lines, [](const Line& line) { return line.order.empty(); });
  });
}

}  // namespace capstan
