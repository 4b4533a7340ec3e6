#include "server/execution/task_keys.h"

#include <algorithm>

#include "base/hash.h"
#include "server/execution/task.h"
#include "server/shard/shard.h"
#include "server/table/key_positions.h"

namespace capstan {

TaskKeys TaskKeys::of(const Task& task) {
  TaskKeys keys;
  const auto add = [&keys](const CommandSpec& spec, Database, std::span<const std::string_view> words) {
    keys.uses_all_keys |= spec.is(kSpansKeyspace | kReadsPatterns) || (spec.flags & kChangeFeed) != 0;
    keys.has_keyless_script |= spec.is(kInvokesScript) && counted_keys(spec, words) == 0;
    for_each_possible_key(spec, words, [&](size_t position) { keys.hashes.push_back(hash64(words[position])); });
  };
  task.for_each_command(add);
  if (const BranchRequest* const request = task.branch_request()) {
    for (const BranchCall& call : request->calls) add(*call.spec, call.database, call.arguments.words());
  }
  for (const WatchedKey& key : task.watched_keys()) keys.hashes.push_back(hash64(key.name));
  return keys;
}

bool depends_on_unsettled_writes(const Task& task, const Shard& shard) {
  const ReplicaView replica = shard.replica();
  if (task.level() != Level::kStrong || !replica.exists() || !replica.has_unsettled_writes()) return false;
  if (task.awaits_settling()) return true;
  const TaskKeys keys = TaskKeys::of(task);
  return keys.uses_all_keys ||
         std::ranges::any_of(keys.hashes, [&](uint64_t key) { return replica.is_unsettled(key); });
}

}  // namespace capstan
