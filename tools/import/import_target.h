// The cluster that an import writes to, and the mark that keeps clients away from it until the import has finished
// (server/commands/data/dump/import_marks.h).
#pragma once

#include <thread>

#include "cluster/map/slot_table.h"
#include "formats/rdb/import_state.h"
#include "tools/connection/server_connection.h"
#include "tools/import/rdb_survey.h"
#include "tools/import/write_pipeline.h"

namespace capstan::tools {

using rdb::UnfinishedImport;

// Lists the server's unfinished imports, read at consistency level `level`.
std::vector<UnfinishedImport> unfinished_imports(ServerConnection& server, const std::string& level);

class ImportTarget {
 public:
  // Throws if the target cannot be marked, as when the user lacks the permission.
  explicit ImportTarget(const ConnectionOptions& options);

  const ConnectionOptions& options() const { return options_; }
  const TargetLimits& limits() const { return limits_; }
  // It holds from start() on, because a marked shard does not hand slots over.
  SlotTable slot_table();
  // As of the construction, adopt() or finish().
  const std::vector<UnfinishedImport>& unfinished() const { return unfinished_; }
  // For questions. It is independent of the pipeline.
  ServerConnection& control() { return *control_; }
  // Precondition: start() or adopt().
  WritePipeline& pipeline() { return *pipeline_; }

  // True if it cannot tell, because an import keeps clients away or the user may not run DBSIZE.
  bool has_keys();
  // The sources of the imports after whose cut-over the target's data has changed.
  std::vector<std::string> changed_since_cut_over();
  // Returns the error that one of the commands would get, or an empty string. It does not change the target. Returns
  // nullopt if the user may not run MULTI, which this check needs.
  std::optional<std::string> check_permissions(const std::vector<std::vector<std::string>>& commands);

  // Marks the target, and takes over from an earlier attempt; with `alone`, from all other imports.
  void start(const UnfinishedImport& mark, bool alone);
  // Takes over the marks of all imports, and stops those that still run. Clients gain no access until finish().
  void adopt();
  // Makes a promotion's marks report the memory limit instead of held TTLs. Precondition: adopt().
  void note_overfull() { change_mark("OVERFULL", {}); }
  void set_state(rdb::ImportState state);
  // Keeps idle connections open, and makes the pipeline fail if the import has been superseded.
  void keep_alive();
  // Abandons what is in the pipeline.
  void reconnect();
  // Leaves the mark, and shows at once that nobody works on it.
  void give_up();
  // Removes the mark.
  void finish();

 private:
  void connect(std::optional<ServerConnection>& connection) const;
  void read_unfinished();
  void require_permission_for_marks();
  void renew_lease(const std::stop_token& stop) const;
  void change_mark(const std::string& action, std::vector<std::string> arguments);

  const ConnectionOptions options_;
  const std::string lease_ms_;
  const std::string id_;
  TargetLimits limits_;
  std::vector<UnfinishedImport> unfinished_;
  rdb::ImportState state_ = rdb::ImportState::kLoading;
  int64_t kept_alive_ms_ = 0;
  std::optional<ServerConnection> control_;
  std::optional<ServerConnection> writer_;
  std::optional<WritePipeline> pipeline_;
  std::jthread heartbeat_;
};

}  // namespace capstan::tools
