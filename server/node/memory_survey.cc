#include "server/node/memory_survey.h"

#include <algorithm>

#include "base/clock.h"
#include "resp/number.h"
#include "resp/reply_items.h"
#include "server/node/replica_nodes.h"
#include "server/node/worker/worker.h"

namespace capstan {

MemorySurvey::MemorySurvey(Worker& worker, uint64_t client, std::vector<ShardId> required, int64_t timeout_ms,
                           Done done)
    : worker_(worker),
      client_(client),
      required_(std::move(required)),
      deadline_ms_(monotonic_ms() + timeout_ms),
      done_(std::move(done)) {}

void MemorySurvey::start() {
  nodes_.clear();
  shard_bytes_.clear();
  measured_ = true;
  const std::vector<ShardId> shards = worker_.slot_table().ids();
  open_calls_ = shards.size();
  for (const ShardId shard : shards) {
    worker_.post(
        worker_.host().owner(shard), [self = shared_from_this(), shard, origin = worker_.index()](Worker& owner) {
          owner.post(origin,
                     [self, shard, nodes = replica_nodes(owner.host(), shard)](Worker&) { self->ask(shard, nodes); });
        });
  }
}

void MemorySurvey::ask(ShardId shard, const std::vector<std::string>& nodes) {
  constexpr int64_t kReplicaTimeoutMs = 2000;
  const std::string_view words[] = {"rdb.usage"};
  const BasicConsistency local{.level = Level::kLocal, .timeout_ms = kReplicaTimeoutMs};
  for (const std::string& node : nodes) {
    nodes_[node].shards.push_back(shard);
    ++open_calls_;
    auto task = make_task({{worker_.index(), 0, client_, 0}}, shard, {local}, command_by_full_name(words[0]),
                          OwnedArguments(words));
    task->on_done = [self = shared_from_this(), shard, node](ClientHost&, Task&, std::string_view reply) {
      self->receive(shard, node, reply);
    };
    worker_.post(worker_.host().owner(shard), [node, request = std::move(task)](Worker& owner) mutable {
      owner.executor().submit_to(node, std::move(request));
    });
  }
  end_call();
}

void MemorySurvey::receive(ShardId shard, const std::string& node, std::string_view bytes) {
  if (const resp::Reply reply = resp::first_reply(bytes); !reply.is_error()) {
    const std::vector<resp::Reply> row = resp::array_items(resp::array_items(reply).at(0));
    const auto number = [&](size_t i) {
      return static_cast<uint64_t>(resp::parse_integer(row.at(i).text).value_or(0));
    };
    NodeUsage& usage = nodes_[node];
    usage.answered = true;
    usage.limit_bytes = std::max(usage.limit_bytes, number(0));
    shard_bytes_[shard] = std::max(shard_bytes_[shard], number(2));
    measured_ &= number(4) == 1;
  }
  end_call();
}

void MemorySurvey::end_call() {
  if (--open_calls_ > 0) return;
  const Findings found = findings();
  found.complete || monotonic_ms() >= deadline_ms_ ? done_(found) : start();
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
                   " bytes" + (worker_.settings().cluster ? " on " + node : "") + ", which exceeds maxmemory of " +
                   std::to_string(usage.limit_bytes);
  }
  return found;
}

}  // namespace capstan
