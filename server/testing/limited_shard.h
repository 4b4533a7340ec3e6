// A single node's shard whose commands have a limit of memory, and may work in slices.
#pragma once

#include <string>
#include <vector>

#include "server/shard/bulk/bulk_applier.h"
#include "server/testing/single_node_parts.h"

namespace capstan {

struct LimitedShard {
  static constexpr uint64_t kMib = 1 << 20;

  void limit(Call& call) {
    call.memory_rules = &rules;
    call.bulk_threshold = 8192;
  }

  // Runs the command until it replies, and completes its bulk write.
  std::string run(std::vector<std::string_view> words) {
    TestCall command(std::move(words));
    std::unique_ptr<CommandState> state;
    limit(command.call);
    command.call.state = &state;
    runs = 1;
    most_held_bytes = 0;
    for (; shard.run(command).outcome == TaskOutcome::kAgain; ++runs) {
      most_held_bytes = std::max(most_held_bytes, rules.held_bytes->load());
      shard.write_journal();
    }
    state.reset();
    while (applier.turn(TestCall::kNow)) shard.write_journal();
    shard.write_journal();
    return command.reply();
  }

  // Adds members of that size to a sorted set, with the scores from `first` on.
  void add_members(std::string_view key, size_t first, size_t count, size_t bytes) {
    for (size_t score = first; score < first + count; ++score) {
      const std::string number = std::to_string(score);
      CHECK(run({"zadd", key, number, number + std::string(bytes, 'm')}) == ":1\r\n");
    }
  }

  static bool is_refusal(std::string_view reply) { return reply.starts_with("-ERR request too large: "); }

  MemoryRules rules;
  SimulatedDisk disk{1};
  SingleNodeParts shard{disk};
  BulkApplier applier{shard.state, shard.parts.records, shard.parts.lock_gate};
  // Of the last command.
  size_t runs = 0;
  uint64_t most_held_bytes = 0;
};

}  // namespace capstan
