#include "tools/commands/migration/export_recovery.h"

#include "tools/backup/catalog.h"
#include "tools/commands/migration/export_ending.h"
#include "tools/commands/migration/export_source.h"
#include "tools/commands/migration/tool_control.h"
#include "tools/export/export_reader.h"
#include "tools/export/target_status.h"

namespace capstan::tools {
namespace {

// A fallback that no export has touched is as its clients have left it.
void require_whole_target(const ExportTarget& target, const TargetStatus& status, const ExportPosition& position) {
  // A promoted replica has the old primary's count.
  if (target.disturbance() != Disturbance::kRestart && status.replica_offsets.size() < position.replicas) {
    throw std::runtime_error(
        "a replica has left the target. If it has been promoted, run --finish there. Otherwise use --finish --force");
  }
  if (!position.is_consistent() || !target.failure().empty())
    throw std::runtime_error("the target's data is incomplete. Repeat the export, or accept it with --finish --force");
  if (target.disturbance() == Disturbance::kChanges && position.phase != ExportPosition::Phase::kPrepared) {
    throw std::runtime_error(std::string(kChangedTargetError) + ". Accept its data with --finish --force");
  }
}

}  // namespace

Report finish_live_export(const GlobalOptions& options, const LiveExportOptions& arguments) {
  ExportTarget target(arguments.target);
  const TargetStatus status = TargetStatus::read(target.server());
  if (!target.position()) throw std::runtime_error("the target has no unfinished export");
  ExportPosition position = *target.position();
  if (!arguments.force) require_whole_target(target, status, position);
  target.restore(position, true);
  const std::string write_count = target.count_after_end();
  target.end(true);
  position.replicas = 0;  // only those that are connected
  Report report = confirm_target(target, position, std::nullopt, options.server.timeout_s);
  const std::string time = backup::time_text(position.time_ms);
  report.fields["time"] = time;
  report.text.insert(0, "The target is ready for clients. It may lack the source's writes after " + time + ".\n");
  try {
    ExportSource source(options.server, arguments.source,
                        [](const std::string& error, bool) { throw ConnectionError(error); });
    source.cancel_subscription(position.subscriber);
    if (target.disturbance() == Disturbance::kNone) source.note_cut_over(position.subscriber, write_count);
  } catch (const std::runtime_error& error) {
    report.text += "The source keeps its changes until export --abort: " + printable(error.what()) + ".\n";
  }
  return report;
}

Report abort_live_export(const GlobalOptions& options, const LiveExportOptions& arguments) {
  const bool has_ended = request_abort(arguments.tool_name(options)).has_value();
  ExportSource source(options.server, arguments.source);
  const std::string name = export_name(arguments.target);
  const std::string address = arguments.target.address();
  const backup::FeedDetails details = source.client.details(0);
  source.cancel_subscription(name);
  Report report{true,
                {{"ended", has_ended}},
                has_ended ? "The export has ended without a cut-over.\n" : "No such export runs on this machine.\n"};
  report.text += "The source keeps no changes for " + printable(address) + ".\n";
  if (source.is_fenced()) report.text += std::string("The source refuses writes; ") + kLiftSourceFence + ".\n";
  if (has_ended || std::ranges::contains(details.subscribers, name)) return report;
  std::vector<std::string> others;
  for (const std::string& other : details.subscribers) {
    if (other.starts_with(backup::kExportSubscriberPrefix))
      others.push_back(other.substr(backup::kExportSubscriberPrefix.size()));
  }
  if (others.empty()) return report;
  throw std::runtime_error("no export matches " + address + ". The source keeps changes for " + cell_text(others));
}

void check_fallback(const ConnectionOptions& cluster, const ConnectionOptions& redis) try {
  ExportSource(cluster, {}).client.details(0);  // fails if the user may not read the feed
  ServerConnection server(redis);
  TargetStatus::read(server).require_no_eviction();
  TargetFeatures::probe(server);
} catch (const std::runtime_error& error) {
  throw std::runtime_error("--fallback needs an export to " + redis.address() + ", which would fail: " + error.what());
}

void prepare_fallback(const ConnectionOptions& cluster, const ConnectionOptions& redis) {
  ExportSource source(cluster, {});
  ExportTarget target(redis);
  if (target.position()) throw std::runtime_error("an export has begun to overwrite the source");
  ExportPosition position = subscribe_export(source.client, redis.address(), {});
  position.phase = ExportPosition::Phase::kPrepared;
  position.is_fallback = true;
  scan_source(source.client, {.load_percent = 100}, [&](const ChangeBatch&, const ExportPosition& scan) {
    position.databases = scan.databases;
    return scan.copy.database == kFunctionDatabase;
  });
  target.begin(position, false);
}

// Redis 7.0 does not report a pause. It holds every script that may write.
bool holds_writes(const ConnectionOptions& redis) {
  constexpr int kPatienceMs = 1000;
  ServerConnection server(redis);
  server.socket().send_command({"EVAL", "return 1", "0"});
  if (server.socket().receive_within(kPatienceMs)) return false;
  ServerConnection(redis).call({"EVAL_RO", "return 1", "0"});
  return !server.socket().receive_within(kPatienceMs / 10);
}

}  // namespace capstan::tools
