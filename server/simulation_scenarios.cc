// Scripted runs of the simulator that check bounds: what many restarts leave behind, and what a backlog costs.
#include <algorithm>

#include "base/check.h"
#include "base/hash.h"
#include "server/group_simulator.h"

namespace capstan {

void GroupSimulator::step_until(absl::FunctionRef<bool()> condition) {
  const Time deadline = now_ + 60'000 * consensus::kMillisecond;
  while (!condition()) {
    CHECK(now_ < deadline, describe());
    step(false);
  }
}

void GroupSimulator::restart(size_t index, bool power_fails) {
  crash(index, power_fails);
  mend_connections();
  start(index);
  step_until([&] { return nodes_[index]->member->whole(); });
}

void GroupSimulator::flush_all() {
  for (const auto& node : nodes_) {
    while (node->keyspace->needs_flush()) {
      start_flush(*node);
      while (node->flush) continue_flush(*node);
    }
  }
}

GroupSimulator::Footprint GroupSimulator::footprint(Node& node) {
  const auto row_bytes = [&](std::string_view key) {
    return node.keyspace->find(0, key, hash64(key), true).row->payload().size();
  };
  KeyState counter;
  CHECK(node.keyspace->state_of(0, "counter", counter));
  std::string scratch;
  return {
      .counter = std::string(*value_of(counter.elements().front().versions, scratch)),
      .retired = node.member->retired_writers().size(),
      .clock_entries = std::max({node.member->wire_clock().size(), node.keyspace->applied().without_retired().size(),
                                 node.member->writers().held().without_retired().size(),
                                 node.member->writers().settled().without_retired().size()}),
      .logs = node.member->writers().logs().logs().size(),
      .dictionary = node.keyspace->logs().size(),
      .row_bytes = std::max({row_bytes("counter"), row_bytes("hash"), row_bytes("new set")}),
      .message_bytes = largest_message_};
}

GroupSimulator::Footprint GroupSimulator::run_restarts(size_t restarts) {
  constexpr size_t kRestartsInARow = 20;
  commands_ = false;
  const auto increment = [this](Node& node) {
    run_alone(node, {"incr", "counter"});
    run_alone(node, {"hincrby", "hash", "field", "1"});
    CHECK(node.disk->journal().sync().ok());
  };
  const auto calm_down = [this] {
    step_until([this] { return quiet(); });
    flush_all();
    step(false);
  };
  calm_down();
  increment(*nodes_[0]);
  for (size_t done = 0; done < restarts; ++done) {
    if (done % kRestartsInARow == 0) calm_down();
    const size_t index = random_.below(nodes_.size());
    restart(index, random_.chance(0.5));
    increment(*nodes_[index]);
  }
  calm_down();
  restart(0, false);
  const Time announced = now_ + 500 * consensus::kMillisecond;
  step_until([&] { return now_ > announced; });
  calm_down();
  largest_message_ = 0;
  increment(*nodes_[0]);
  run_alone(*nodes_[0], {"sadd", "new set", "member"});
  calm_down();
  const std::string wrong = check_join();
  CHECK(wrong.empty(), wrong);
  return footprint(*nodes_[0]);
}

GroupSimulator::Healing GroupSimulator::run_backlog(size_t writes) {
  commands_ = false;
  log_bytes_ = uint64_t{64} << 10;
  for (size_t i = 0; i < nodes_.size(); ++i) restart(i, false);
  step_until([this] { return quiet(); });
  Node& leader = *any_leader();
  const size_t index = (index_of(leader.name) + 1) % nodes_.size();
  Node& alone = *nodes_[index];
  for (size_t other = 0; other < nodes_.size(); ++other) cut_[{index, other}] = cut_[{other, index}] = true;
  Healing healing;
  const auto measure = [&] {
    uint64_t bytes = 0;
    for (const auto& [id, log] : alone.member->writers().logs().logs()) bytes += log.memory_bytes();
    healing.memory_bytes = std::max(healing.memory_bytes, bytes);
  };
  const std::string value(500, 'v');
  for (size_t done = 1; done <= writes; ++done) {
    run_alone(alone, {"hset", "hash", "field", value});
    if (done % 10 == 0) step(false);
    if (done == writes / 2) restart(index, false);
    measure();
  }
  healing.backlog_bytes = alone.member->writers().backlog_bytes();
  cut_.clear();
  const WriterLogs& fetched = leader.member->writers();
  step_until([&] { return !fetched.held().empty(); });
  step_until([&] {
    leader.member->prefer_leader(alone.name, local(leader));
    const uint64_t unsettled = fetched.backlog_bytes() - fetched.logs().bytes_above(leader.keyspace->applied());
    healing.unsettled_bytes = std::max(healing.unsettled_bytes, unsettled);
    measure();
    return !leader.member->serves();
  });
  healing.unspread_bytes = alone.member->writers().logs().bytes_above(fetched.held());
  step_until([this] { return quiet(); });
  const std::string wrong = check_join();
  CHECK(wrong.empty(), wrong);
  return healing;
}

}  // namespace capstan
