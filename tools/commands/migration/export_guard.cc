#include "tools/commands/migration/export_guard.h"

#include "tools/export/export_reader.h"
#include "tools/export/target_status.h"

namespace capstan::tools {

// Without this rule, a supervisor that repeats --replace would keep deleting the writes of the target's clients.
void ExportGuard::protect_foreign_writes(const ExportTarget& target, const ExportPosition& position) const {
  if (target.disturbance() != Disturbance::kChanges || !position.replaced || arguments_.force) return;
  throw std::runtime_error(std::string(kChangedTargetError) +
                           ". Copy all data again with --replace --force, or keep the target's with " +
                           finish_command() + " --force");
}

// If the source is another cluster or has gone back to an older state, the target may have the only copy.
ChangeBatch ExportGuard::read_next_batch(ExportTarget& target, ExportPosition& position) const {
  protect_foreign_writes(target, position);
  const auto refuse = [this](const std::string& reason) {
    if (arguments_.force) throw NeedsNewCopy(reason);
    throw std::runtime_error(reason + ". To delete the target's data nevertheless, use --replace --force");
  };
  ChangeBatch batch;
  try {
    ExportReader(source_.client, arguments_.read, position, nullptr).read(batch);
  } catch (const backup::FeedGap& older_state) {
    refuse(older_state.what());
  } catch (const ReplyError& error) {
    if (!error.is(ErrorKind::kOtherCluster)) throw;
    refuse(error.what());
  }
  return batch;
}

void ExportGuard::require_intact(ExportTarget& target, const ExportPosition& position) const {
  protect_foreign_writes(target, position);
  if (!target.failure().empty()) throw NeedsNewCopy("a write to the target has failed: " + target.failure());
  if (target.disturbance() == Disturbance::kChanges) throw NeedsNewCopy(kChangedTargetError);
  require_recent(TargetStatus::read(target.server()).time_ms, position);
}

void ExportGuard::require_recent(int64_t target_time_ms, const ExportPosition& position) {
  constexpr int64_t kMarginMs = 3'600'000;
  if (target_time_ms - position.time_ms > rdb::kPostponementMs - kMarginMs)
    throw NeedsNewCopy("the target is a week behind by its clock, so it may have expired keys");
}

void ExportGuard::require_replaceable(ExportTarget& target) const {
  if (!target.has_data()) return;
  if (!arguments_.replace) throw std::runtime_error("the target has keys or functions; use --replace to delete them");
  if (const std::string& problem = target.features().replace_problem; !problem.empty())
    throw std::runtime_error("--replace cannot delete the target's data: " + problem);
  if (target.position() || arguments_.force) return;
  source_.require_unused(export_name(arguments_.target), TargetStatus::read(target.server()).run_id,
                         target.write_count(), arguments_.follow);
}

}  // namespace capstan::tools
