#include "tools/commands/migration/export_ending.h"

#include <iostream>

#include "tools/export/target_status.h"

namespace capstan::tools {
namespace {

// After import --sentinel the replicas have the fence too, and a promoted one would refuse all writes. They keep
// theirs when a restart lifts the target's.
void lift_fences(ExportTarget& target, Report& report) {
  if (target.fence()) {
    target.fence()->lift(target.server());
    report.text += "The target's fence is lifted.\n";
  }
  for (const std::string& replica : replica_addresses_in(target.server().info("replication"))) try {
      RedisFence::lift_if_found(target.options().at(replica));
    } catch (const std::runtime_error& error) {
      if (!target.fence()) continue;  // most exports follow no import
      add_warning(report, "if the replica " + replica + " has a fence, run " + target.fence()->lift_advice() +
                              " there (" + error.what() + ")");
    }
}

}  // namespace

Report confirm_target(ExportTarget& target, const ExportPosition& position,
                      const std::optional<std::string>& write_count, int timeout_s) {
  Report report{true, Json::object(), ""};
  await_replicas(target.server(), position.replicas, timeout_s);
  if (write_count && target.write_count() != *write_count)
    throw std::runtime_error("the target has restarted or was written during the cut-over; run compare");
  lift_fences(target, report);
  const Durability durability = make_durable(target.server(), [] {
    std::cerr << "The target has all data, and clients may use it. Waiting for its snapshot.\n";
  });
  TargetStatus::read(target.server());
  report.fields["durable"] = durability.is_durable;
  if (!durability.warning.empty()) {
    add_warning(report, durability.warning);
  } else if (!durability.is_durable) {
    report.text += "The target keeps nothing on disk, so a restart empties it.\n";
  }
  if (position.has_skipped) add_warning(report, "the export has left out content that the target cannot take");
  return report;
}

void add_warning(Report& report, const std::string& warning) {
  report.fields["warnings"].push_back(warning);
  report.text += "Warning: " + printable(warning) + ".\n";
}

}  // namespace capstan::tools
