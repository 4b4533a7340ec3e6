#include "tools/commands/migration/import_arguments.h"

#include "tools/import/target_memory.h"

namespace capstan::tools {

void ImportArguments::define(CLI::App& command) {
  command.add_option("file", file, "An RDB file");
  define_source(command);
  define_copy(command);
  define_endings(command);
  command.add_flag("--force", force, kForceHelp)->excludes("--cut-over", "--abort");
  command.callback([this, &command] {
    const bool has_source = command.count("--from") > 0;
    if (command.count("file") == 0 && !has_source && !finish && !cut_over && !abort)
      throw CLI::RequiredError("A file, --from, --cut-over, --abort or --finish");
    if (force && !finish && (!has_source || !(replace || merge)))
      throw CLI::RequiresError("--force", "--finish, or --from with --replace or --merge");
    if (command.count("--sentinel") > 0 && master_name.empty())
      throw CLI::ValidationError("--sentinel", "expected the master's name");
  });
}

void ImportArguments::define_source(CLI::App& command) {
  CLI::Option* const from = command.add_option("--from", source_address, "HOST:PORT of a live Redis, or of a sentinel");
  from->check(check_host_and_port)->excludes("file");
  command.add_option("--from-user", source.user, "Redis' user name")->needs(from);
  command.add_option("--from-pass", source.password, "Redis' password")->envname("REDIS_SOURCE_AUTH");
  source_tls.define(command, "--from-");
  command.get_option("--from-tls")->needs(from);
  CLI::Option* const name =
      command.add_option("--sentinel", master_name, "The master's name, if --from is a sentinel")->needs(from);
  command.add_option("--sentinel-user", sentinel.user, "The sentinels' user name")->needs(name);
  command.add_option("--sentinel-pass", sentinel.password, "The sentinels' password")->envname("REDIS_SENTINEL_AUTH");
  sentinel_tls.define(command, "--sentinel-");
  command.get_option("--sentinel-tls")->needs(name)->description("Connect with TLS; by default as to Redis");
}

void ImportArguments::define_copy(CLI::App& command) {
  command.add_flag("--follow", follow, "Apply its writes until the cut-over")->needs("--from");
  command.add_flag("--replace", replace, "Delete the target's keys and functions first");
  command.add_flag("--merge", merge, "Overwrite keys of the same name, and keep others")->excludes("--replace");
  command.add_flag("--fallback", fallback, "Let export --follow continue from the cut-over, without a copy")
      ->needs("--follow")
      ->excludes("--merge");
  command.add_flag("--fence", fence, "Make the source refuse writes at the cut-over")->needs("--follow");
  command.add_flag("--move-clients", move_clients, "At the cut-over, point the sentinels and their clients at Capstan")
      ->needs("--sentinel", "--fence");
  command.add_flag("--online", online, "Serve the target's clients while merging")->needs("--merge");
  command.add_flag(kAllowEvictionFlag, allow_eviction, kAllowEvictionHelp);
  command.add_flag("--skip-unsupported", skip_unsupported, "Leave out what Capstan cannot hold");
  command.add_flag("--dry-run", dry_run, "Only run the checks")->excludes("--follow");
}

void ImportArguments::define_endings(CLI::App& command) {
  CLI::Option* const cuts =
      command.add_flag("--cut-over", cut_over, "Make the import that follows on this machine cut over");
  CLI::Option* const aborts =
      command.add_flag("--abort", abort, "End that import without a cut-over; with --from, also lift a fence");
  CLI::Option* const finishes =
      command.add_flag("--finish", finish, "Keep what an interrupted import has left, and restore its TTLs");
  for (CLI::Option* const ending : {cuts, aborts, finishes})
    ending->excludes("file", "--follow", "--replace", "--merge", "--skip-unsupported", "--dry-run");
  cuts->excludes(aborts, finishes);
  cuts->excludes(kAllowEvictionFlag, "--from-user", "--from-tls", "--sentinel-user", "--sentinel-tls");
  aborts->excludes(kAllowEvictionFlag);
  finishes->excludes("--from", "--abort");
}

std::optional<SentinelGroup> ImportArguments::find_group(const GlobalOptions& options) const {
  if (master_name.empty()) return std::nullopt;
  const ConnectionOptions login = source_options(options, std::nullopt);
  ConnectionOptions first = sentinel.at(source_address);
  first.timeout_s = login.timeout_s;
  first.tls = sentinel_tls.given() ? sentinel_tls.load() : login.tls;
  return SentinelGroup(first, master_name, login);
}

ConnectionOptions ImportArguments::source_options(const GlobalOptions& options,
                                                  const std::optional<SentinelGroup>& group) const {
  if (group) return group->master();
  ConnectionOptions redis = source.at(source_address);
  redis.timeout_s = options.server.timeout_s;
  redis.tls = source_tls.load();
  return redis;
}

}  // namespace capstan::tools
