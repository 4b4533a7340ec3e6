#include "tools/commands/migration/export_source.h"

#include "tools/connection/printable.h"
#include "tools/connection/same_cluster.h"

namespace capstan::tools {
namespace {

std::vector<std::string> describe_imports(backup::FeedClient& source) {
  std::vector<std::string> imports;
  source.with_current_table([&] {
    for (const ShardId shard : source.slot_table().ids()) imports.append_range(source.details(shard).imports);
  });
  return imports;
}

bool has_link(const backup::TargetState& state) { return state.loader != 0 || !state.cursors.empty(); }

}  // namespace

std::string export_name(const ConnectionOptions& target) {
  return std::string(backup::kExportSubscriberPrefix) + target.address();
}

void ExportSource::require_all_nodes() {
  std::vector<std::string> announced;
  for (const Json& row : connection.call_for_json({"CAPSTAN", "NODES"}))
    announced.push_back(to_object(row).at("address").get<std::string>());
  connection.refresh_nodes();
  if (announced.size() <= connection.nodes().size()) return;
  throw std::runtime_error("the export needs all nodes of the source. Connect to one of " + cell_text(announced) +
                           ", or list your addresses for all of them with --from");
}

void ExportSource::require_no_import() {
  const std::vector<std::string> imports = describe_imports(client);
  if (!imports.empty()) throw std::runtime_error(imports[0] + "; complete it, or run import --finish");
}

// The target may feed a standby also through other standbys, and an empty one has nothing to lose.
void ExportSource::require_other_cluster(const ConnectionOptions& target, bool has_data) {
  const backup::FeedStatus status = client.status(0);
  if (cluster_identity(target) == status.log) throw std::runtime_error("source and target are the same cluster");
  if (has_data && has_link(status.target))
    throw std::runtime_error("the source is a standby, and its link may follow the target. Promote the source first");
}

std::vector<std::string> ExportSource::failed_nodes() {
  std::vector<std::string> failed;
  for (const Json& row : connection.call_for_json({"CAPSTAN", "NODES"})) {
    if (const Json node = to_object(row); node.at("health") == "failed")
      failed.push_back(node.at("name").get<std::string>());
  }
  return failed;
}

void ExportSource::cancel_subscription(const std::string& name) { backup::Subscription(client, name, 0, {}).cancel(); }

// A restart or a failover gives the target another run_id, and perhaps another address. So an export that follows
// distrusts every target after a cut-over. A fenced source has nothing new even for an unchanged target.
void ExportSource::require_unused(const std::string& name, const std::string& run_id, const std::string& write_count,
                                  bool follows) {
  const backup::FeedDetails details = client.details(0);
  bool has_note = false;
  for (const auto& [noted_name, text] : details.cut_over_notes) {
    if (!noted_name.starts_with(backup::kExportSubscriberPrefix)) continue;
    if (text == write_count && !is_fenced()) return;
    const bool has_ended = !std::ranges::contains(details.subscribers, noted_name);
    has_note |= noted_name == name || text.starts_with(run_id + ' ') || (follows && has_ended);
  }
  if (!has_note) return;
  throw std::runtime_error(
      "an export has already cut over, and clients may be using this target. To delete its data, use --replace "
      "--force");
}

void ExportSource::note_cut_over(const std::string& name, const std::string& write_count) {
  if (client.details(0).cut_over_notes.contains(name) && !write_count.empty())
    client.call("SUBSCRIBE", 0, {name, "NOTE", write_count});
}

void ExportSource::write_note(const std::string& name, const std::string& text) {
  client.call("SUBSCRIBE", 0, {name, "NOTE", text});
}

// The server checks the permission before the token, and a wrong token keeps the command from running.
void ExportSource::check_fence() {
  if (has_link(client.status(0).target))
    throw std::runtime_error("--fence cannot stop the writes of a standby; stop them at its source");
  try {
    connection.call({"CONSISTENCY", "STRONG", "AFTER", "none", "CAPSTAN", "DEMOTE", "FENCE"});
  } catch (const ReplyError& error) {
    if (!error.is(ErrorKind::kInvalid))
      throw std::runtime_error(std::string("--fence needs CAPSTAN DEMOTE: ") + error.what());
  }
}

void ExportSource::fence() {
  connection.call({"CONSISTENCY", "STRONG", "CAPSTAN", "DEMOTE", "FENCE"});
  client.with_current_table([this] {
    for (const backup::Frame& frame : client.read_present()) fence_indexes_[frame.shard] = frame.next.clock.agreed();
  });
}

bool ExportSource::is_fenced() {
  const backup::TargetState state = client.status(0).target;
  return state.role == backup::TargetState::Role::kStandby && !has_link(state);
}

void ExportSource::require_fence() {
  for (const auto& [shard, index] : fence_indexes_) {
    if (client.status(shard).target.role != backup::TargetState::Role::kStandby)
      throw std::runtime_error("the source's fence has been lifted, so the target may lack its latest writes");
  }
}

}  // namespace capstan::tools
