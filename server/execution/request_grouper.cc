#include "server/execution/request_grouper.h"

#include "base/mutant.h"
#include "server/execution/forwarding/call_batches.h"
#include "server/shard/commands/record_committer.h"
#include "server/shard/shard.h"
#include "server/table/command_info.h"

namespace capstan {

bool is_groupable(const CommandSpec& spec, std::span<const std::string_view> words,
                  const BasicConsistency& consistency) {
  constexpr uint32_t kLoneFlags = kAdmin | kPubsub | kBlocking | kScripting | kChangeFeed;
  constexpr uint64_t kLoneTraits =
      kSpansKeyspace | kResolvesSiblings | kChangesImportMarks | kSwapsDatabases | kReadsPatterns | kShowsVersion;
  const bool is_plain = (spec.scope == Scope::kShard || spec.scope == Scope::kSplit) && has_keys(spec) &&
                        (spec.flags & kLoneFlags) == 0 && !spec.is(kLoneTraits);
  return is_plain && consistency.level == Level::kStrong && !consistency.write.is_set() && !consistency.read.is_set() &&
         fits_in_batch(spec, words);
}

bool is_groupable(const Task& task) {
  return task.as<OwnedArguments>() != nullptr && !task.spans && !task.state && !task.consistency.needs_task() &&
         !task.ticket.is_lost && task.ticket.expected_hash == 0 &&
         is_groupable(*task.spec, task.words(), task.consistency);
}

void RequestGrouper::take_request(Shard& shard, uint64_t client, bool is_groupable) {
  is_forwarded_ = false;
  if (is_groupable && shard_ == &shard && client_ == client) return;
  end();
  if (!is_groupable || is_mutant(GrouperMutant::kFormsNoGroups)) return;
  shard_ = &shard;
  client_ = client;
  shard.records().begin_group();
}

void RequestGrouper::close() {
  is_forwarded_ = false;
  std::exchange(shard_, nullptr)->records().end_group();
}

}  // namespace capstan
