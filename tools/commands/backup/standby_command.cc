// The arguments and the output of standby. tools/backup/standby_link.h does the work.
#include "tools/backup/interrupt.h"
#include "tools/backup/standby_link.h"
#include "tools/commands/common/feed_endpoint.h"
#include "tools/commands/common/subcommand.h"

namespace capstan::tools {
namespace {

struct StandbyArguments {
  std::vector<std::string> source;
  std::vector<std::string> target;
  std::string target_user;
  std::string target_password;
  TlsArguments target_tls;
  backup::ReadOptions read;
  bool allow_eviction = false;
};

Report run_standby(const GlobalOptions& options, const StandbyArguments& arguments) try {
  ConnectionOptions target_options = options.server;
  if (!arguments.target_user.empty()) target_options.user = arguments.target_user;
  if (!arguments.target_password.empty()) target_options.password = arguments.target_password;
  if (arguments.target_tls.given()) target_options.tls = arguments.target_tls.load();
  FeedEndpoint target(target_options, arguments.target, wait_forever("standby"));
  // A promoted target ends the link also while the source is down.
  backup::check_standby_target(target.client, log_feed_event);
  FeedEndpoint source(options.server, arguments.source, [&](const std::string& error, bool first) {
    wait_forever("source")(error, first);
    backup::check_standby_target(target.client, log_feed_event);
  });
  // A standby evicts nothing until its promotion, which checks its nodes again. So a node may be down now.
  if (const std::optional<EvictingCluster> evicting = find_eviction(target))
    evicting->require_room_for_link(find_eviction(source), arguments.allow_eviction);
  backup::StandbyLink link(source.client, target.client, arguments.read, log_feed_event);
  source.connection.on_failure([&](const std::string& error, bool first) {
    wait_forever("source")(error, first);
    if (kind_of_error(error) == ErrorKind::kLoading) link.note_loading_source();
    link.check_target();
  });
  try {
    link.run();
  } catch (const backup::Promoted&) {
    link.await_promotion();
    link.unsubscribe();
    return {true, {{"promoted", true}}, "The standby has been promoted.\n"};
  }
} catch (const backup::Interrupted&) {
  return {true, {{"promoted", false}}, "Stopped. The target is still a standby.\n"};
}

}  // namespace

Action define_standby(CLI::App& command) {
  const auto arguments = std::make_shared<StandbyArguments>();
  add_source_options(command, arguments->source, arguments->read);
  add_nodes_option(command, "--to", arguments->target)->required();
  command.add_option("--to-user", arguments->target_user, "The user name at the standby, if it differs");
  command.add_option("--to-pass", arguments->target_password, "The password at the standby, if it differs")
      ->envname("STANDBY_AUTH");
  command.add_flag(kAllowEvictionFlag, arguments->allow_eviction, kAllowEvictionHelp);
  arguments->target_tls.define(command, "--to-");
  return [arguments](const GlobalOptions& options) {
    backup::catch_stop_signals();
    return run_standby(options, *arguments);
  };
}

}  // namespace capstan::tools
