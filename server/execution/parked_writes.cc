#include "server/execution/parked_writes.h"

#include <algorithm>

namespace capstan {

std::optional<int64_t> ParkedWrites::park(const ClientShard& key, Level level, uint64_t bytes, int64_t now_ms) {
  Line& line = lines_[key.shard].lines[line_of(level)];
  const bool has_turn = line.waiters.take_turn(key);
  if (!line.moved_ms || has_turn) line.moved_ms = now_ms;
  if (has_turn) return std::nullopt;
  line.waiters.add(key, bytes);
  return line.moved_ms;
}

std::optional<size_t> ParkedWrites::next_line(ShardId shard, const ShardLines& parked) const {
  for (const size_t index : {1 - parked.last_served, parked.last_served}) {
    const Line& line = parked.lines[index];
    if (!line.waiters.empty() && !shards_.peek(shard).overloaded(line.level)) return index;
  }
  return std::nullopt;
}

bool ParkedWrites::can_resume() const {
  return std::ranges::any_of(lines_,
                             [this](const auto& each) { return next_line(each.first, each.second).has_value(); });
}

void ParkedWrites::resume(int64_t now_ms, absl::FunctionRef<void(const ClientShard&)> run) {
  constexpr int64_t kCheckIntervalMs = 10;
  if (lines_.empty()) return;
  const bool checks = now_ms >= next_check_ms_;
  if (checks) next_check_ms_ = now_ms + kCheckIntervalMs;
  for (auto& [shard, parked] : lines_) {
    while (const std::optional<size_t> index = next_line(shard, parked)) {
      parked.last_served = *index;
      parked.lines[*index].waiters.serve_one(run);
    }
    for (Line& line : parked.lines) {
      if (checks) line.waiters.revisit(run);
      if (line.waiters.empty()) line.moved_ms.reset();
    }
  }
  std::erase_if(lines_, [](const auto& each) {
    return std::ranges::all_of(each.second.lines, [](const Line& line) { return line.waiters.empty(); });
  });
}

}  // namespace capstan
