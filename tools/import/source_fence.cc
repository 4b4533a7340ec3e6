#include "tools/import/source_fence.h"

#include <iostream>

#include "tools/connection/printable.h"
#include "tools/import/redis_source.h"

namespace capstan::tools {
namespace {

// Calls `visit` for each replica, and then for the source with the argument true.
void visit_fenced_servers(const ConnectionOptions& source, const std::optional<SentinelGroup>& group,
                          const std::function<void(const ConnectionOptions&, bool)>& visit) {
  for (const ConnectionOptions& replica : group ? group->replicas() : std::vector<ConnectionOptions>()) try {
      visit(replica, false);
    } catch (const ConnectionError& error) {
      throw std::runtime_error("the replica " + replica.address() + " does not answer (" + error.what() +
                               "). Start it, or make the sentinels forget it with SENTINEL RESET " + group->name());
    }
  visit(source, true);
}

void require_role(ServerConnection& server, bool is_source) {
  if ((server.info("replication")["role"] == "master") == is_source) return;
  throw std::runtime_error(is_source ? "it is a replica, and its primary would still take writes"
                                     : "the replica " + server.socket().address() +
                                           " has been promoted, so the source may lack writes");
}

}  // namespace

void SourceFence::check(const ConnectionOptions& source, const std::optional<SentinelGroup>& group) try {
  if (ServerConnection server(source); !group && is_monitored_by_sentinel(server) == true) {
    throw std::runtime_error(
        "Sentinel monitors it, and could promote a replica. Give a sentinel's address in --from, and add --sentinel "
        "with the master's name");
  }
  visit_fenced_servers(source, group, [](const ConnectionOptions& options, bool is_source) {
    ServerConnection server(options);
    require_role(server, is_source);
    RedisFence::check(server);
    if (is_source) RedisFence::check_scripts(server);
  });
} catch (const std::runtime_error& error) {
  throw std::runtime_error(std::string("--fence cannot stop the source's writes: ") + error.what());
}

std::vector<std::string> SourceFence::lift(const ConnectionOptions& source, const std::optional<SentinelGroup>& group) {
  std::vector<std::string> lifted;
  visit_fenced_servers(source, group, [&lifted](const ConnectionOptions& options, bool) {
    if (RedisFence::lift_if_found(options)) lifted.push_back(options.address());
  });
  return lifted;
}

SourceFence::SourceFence(const ConnectionOptions& source, const std::optional<SentinelGroup>& group) {
  try {
    visit_fenced_servers(source, group, std::bind_front(&SourceFence::raise, this));
    if (group) group->require_no_failover();
  } catch (const std::runtime_error&) {
    undo();
    throw;
  }
  std::cerr << printable(describe()) << ".\n";
  print_warning(std::string("a restart of the source") + (servers_.size() > 1 ? " or a replica" : "") +
                " lifts its fence, unless you add `" + servers_.back().fence.directive() + "` to its configuration");
}

// The role is read behind the fence. A server that is still a replica then can take no write of its own any more.
void SourceFence::raise(const ConnectionOptions& options, bool is_source) {
  ServerConnection server(options);
  const bool was_fenced = RedisFence::find(server).has_value();
  servers_.push_back({options, server.info("server")["run_id"], RedisFence::raise(server), was_fenced});
  require_role(server, is_source);
  if (is_source && servers_.size() == 1 && !replica_offsets_in(server.info("replication")).empty())
    print_warning("the source's replicas have no fence without --sentinel, so do not let one of them be promoted");
}

void SourceFence::undo() const {
  for (const FencedServer& each : servers_) try {
      if (!each.was_fenced) ServerConnection(each.options).call(each.fence.open_command());
    } catch (const std::runtime_error& error) {
      print_warning(each.options.address() + " keeps its fence (" + error.what() + "); run " +
                    each.fence.lift_advice() + " there");
    }
}

void SourceFence::verify() const {
  for (const FencedServer& each : servers_) {
    ServerConnection server(each.options);
    const bool is_active = RedisFence::find(server) && server.config("min-replicas-max-lag") != "0";
    if (is_active && server.info("server")["run_id"] == each.run_id) continue;
    throw std::runtime_error((&each == &servers_.back() ? "the source" : "the replica " + each.options.address()) +
                             " has restarted or its fence was lifted, so it may have taken more writes");
  }
}

std::string SourceFence::describe() const {
  if (servers_.size() == 1)
    return "The source is fenced. To let it take writes again, run " + servers_[0].fence.lift_advice();
  std::string advice;
  for (const FencedServer& each : servers_)
    advice += (advice.empty() ? "" : ", ") + each.fence.lift_advice() + " on " + each.options.address();
  return "The source and its replicas are fenced. To let them take writes again, run " + advice;
}

}  // namespace capstan::tools
