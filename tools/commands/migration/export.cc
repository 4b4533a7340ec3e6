// capstan-admin export: copies all data out of a cluster, to a file or to a running server.
#include "tools/commands/migration/export_file.h"
#include "tools/commands/migration/export_recovery.h"
#include "tools/commands/migration/tool_control.h"

namespace capstan::tools {
namespace {

struct ExportArguments {
  LiveExportOptions live;
  std::vector<std::string> target;
  TlsArguments target_tls;
  bool finish = false;
  bool cut_over = false;
  bool abort = false;
};

// Returns the option --to, which most others need.
CLI::Option* define_live_export(CLI::App& command, ExportArguments& arguments) {
  LiveExportOptions& live = arguments.live;
  CLI::Option* const to = add_nodes_option(command, "--to", arguments.target);
  to->description("HOST:PORT of a running Redis or Valkey")->expected(1)->allow_extra_args(false)->excludes("file");
  command.add_option("--to-pass", live.target.password, "Its password")->envname("REDIS_TARGET_AUTH");
  const size_t first = command.get_options().size();
  command.add_option("--to-user", live.target.user, "Its user name");
  arguments.target_tls.define(command, "--to-");
  add_source_options(command, live.source, live.read);
  CLI::Option* const follow = command.add_flag("--follow", live.follow, "Keep the target current until the cut-over");
  CLI::Option* const replace =
      command.add_flag("--replace", live.replace, "Delete the target's keys and functions first");
  CLI::Option* const dry_run = command.add_flag("--dry-run", live.dry_run, "Only run the checks")->excludes(follow);
  CLI::Option* const finish =
      command.add_flag("--finish", arguments.finish, "Keep what an interrupted export has left, and restore its TTLs");
  command.add_flag("--fence", live.fence, "Make the source refuse writes at the cut-over")->needs(follow);
  command.add_flag("--force", live.force, kForceHelp);
  CLI::Option* const cut_over =
      command.add_flag("--cut-over", arguments.cut_over, "Make the export that follows on this machine cut over");
  CLI::Option* const abort = command.add_flag("--abort,--stop", arguments.abort,
                                              "End that export without a cut-over, and keep no more changes for it");
  abort->excludes(finish, cut_over);
  cut_over->excludes(finish, "--to-user", "--to-tls", "--from");
  for (CLI::Option* const mode : {finish, cut_over, abort})
    mode->excludes(follow, replace, dry_run, "--skip-unsupported", "--buffer-mb", "--buffer-hours", "--load-percent");
  const std::vector<CLI::Option*> options = command.get_options();
  for (CLI::Option* const option : std::span(options).subspan(first)) option->needs(to);
  for (const char* const name : {"--buffer-mb", "--buffer-hours", "--load-percent"})
    command.get_option(name)->remove_needs(to);
  return to;
}

}  // namespace

Action define_export(CLI::App& command) {
  const auto arguments = std::make_shared<ExportArguments>();
  const Action to_file = define_file_export(command, arguments->live.read);
  command.add_flag("--skip-unsupported", arguments->live.skip_unsupported, "Leave out what the target cannot take");
  CLI::Option* const to = define_live_export(command, *arguments);
  command.callback([arguments, to, file = command.get_option("file")] {
    if (file->empty() && to->empty()) throw CLI::RequiredError("A file or --to");
    if (arguments->live.force && !arguments->live.replace && !arguments->finish)
      throw CLI::RequiresError("--force", "--replace or --finish");
  });
  return [arguments, to_file](const GlobalOptions& options) {
    if (arguments->target.empty()) return to_file(options);
    LiveExportOptions& live = arguments->live;
    live.target = live.target.at(arguments->target[0]);
    live.target.timeout_s = options.server.timeout_s;
    live.target.tls = arguments->target_tls.load();
    if (arguments->finish) return finish_live_export(options, live);
    if (arguments->cut_over) return request_cut_over(live.tool_name(options));
    return arguments->abort ? abort_live_export(options, live) : run_live_export(options, live);
  };
}

}  // namespace capstan::tools
