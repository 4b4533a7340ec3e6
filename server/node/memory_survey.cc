#include "server/node/memory_survey.h"

#include <algorithm>

#include "base/clock.h"
#include "resp/number.h"
#include "resp/reply_items.h"
#include "server/client/client_host.h"

namespace capstan {

MemorySurvey::MemorySurvey(ClientHost& host, uint64_t client, std::vector<ShardId> required, int64_t timeout_ms,
                           Done done)
    : host_(host),
      calls_(host, client),
      required_(std::move(required)),
      deadline_ms_(monotonic_ms() + timeout_ms),
      done_(std::move(done)) {}

void MemorySurvey::start() {
  nodes_.clear();
  shard_bytes_.clear();
  measured_ = true;
  for (const ShardId shard : host_.slot_table().ids()) {
    const auto make = [this, shard] { return calls_.command(shard, {"rdb.usage"}); };
    calls_.send_to_replicas(shard, make, std::bind_front(&MemorySurvey::receive, shared_from_this()));
  }
  calls_.when_answered([this] {
    const Findings found = findings();
    found.complete || monotonic_ms() >= deadline_ms_ ? done_(found) : start();
  });
}

void MemorySurvey::receive(const std::string& node, const Task& task, std::string_view bytes) {
  NodeUsage& usage = nodes_[node];
  usage.shards.push_back(task.shard);
  if (const resp::Reply reply = resp::first_reply(bytes); !reply.is_error()) {
    const std::vector<resp::Reply> row = resp::array_items(resp::array_items(reply).at(0));
    const auto number = [&](size_t i) {
      return static_cast<uint64_t>(resp::parse_integer(row.at(i).text).value_or(0));
    };
    usage.answered = true;
    usage.limit_bytes = std::max(usage.limit_bytes, number(0));
    shard_bytes_[task.shard] = std::max(shard_bytes_[task.shard], number(2));
    measured_ &= number(4) == 1;
  }
}

MemorySurvey::Findings MemorySurvey::findings() const {
  const auto has_answered = [this](ShardId shard) { return shard_bytes_.contains(shard); };
  Findings found{.complete = measured_ && std::ranges::all_of(required_, has_answered)};
  uint64_t most_bytes = 0;
  for (const auto& [node, usage] : nodes_) {
    if (!usage.answered) found.silent_nodes.push_back(node);
    if (usage.limit_bytes == 0) continue;
    found.has_limit = true;
    uint64_t bytes = 0;
    for (const ShardId shard : usage.shards) bytes += has_answered(shard) ? shard_bytes_.at(shard) : 0;
    if (bytes <= std::max(usage.limit_bytes, most_bytes)) continue;
    most_bytes = bytes;
    found.excess = "the keys need " + std::string(found.complete ? "" : "at least ") + std::to_string(bytes) +
                   " bytes" + (host_.settings().cluster ? " on " + node : "") + ", which exceeds maxmemory of " +
                   std::to_string(usage.limit_bytes);
  }
  return found;
}

}  // namespace capstan
