// Decides whether a live export may continue with the data that its target has, or may delete that data.
#pragma once

#include "tools/commands/migration/export_source.h"
#include "tools/commands/migration/live_export.h"
#include "tools/export/change_batch.h"
#include "tools/export/export_target.h"

namespace capstan::tools {

// The checks change nothing. They throw NeedsNewCopy where --replace helps.
class ExportGuard {
 public:
  // The references outlive the object.
  ExportGuard(const LiveExportOptions& arguments, ExportSource& source) : arguments_(arguments), source_(source) {}

  // Returns the batch that follows the target's position, and advances `position` to its end. Throws if others have
  // changed the target, or if the source cannot continue from there.
  ChangeBatch read_next_batch(ExportTarget& target, ExportPosition& position) const;
  // Throws unless only the export's batches have changed the target, as far as its counters show.
  void require_intact(ExportTarget& target, const ExportPosition& position) const;
  // Throws if the target is so far behind that its postponed TTLs end.
  static void require_recent(int64_t target_time_ms, const ExportPosition& position);
  // Throws unless the target is empty, or the options and permissions allow deleting its data.
  void require_replaceable(ExportTarget& target) const;

  std::string finish_command() const { return "export --finish --to " + arguments_.target.address(); }

 private:
  void protect_foreign_writes(const ExportTarget& target, const ExportPosition& position) const;

  const LiveExportOptions& arguments_;
  ExportSource& source_;
};

}  // namespace capstan::tools
