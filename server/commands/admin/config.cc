// CONFIG. Changes are made by worker 0 alone, one after the other, so that none is lost; then every worker takes the
// new settings over.
#include "server/config/config.h"

#include <absl/strings/str_join.h>
#include <unistd.h>

#include <string>

#include "resp/limits.h"
#include "server/admin/every_worker.h"
#include "server/client/access_control.h"
#include "server/client/connection.h"
#include "server/commands/admin/cluster/map_replies.h"
#include "server/commands/data/common/help.h"
#include "server/config/config_rewrite.h"
#include "server/config/descriptor_limit.h"
#include "server/config/tls_contexts.h"
#include "server/node/membership/membership.h"
#include "server/node/node.h"
#include "server/node/user_store.h"
#include "server/process/log.h"
#include "server/process/memory_use.h"
#include "server/process/restart.h"
#include "server/table/owned_arguments.h"

namespace capstan {
namespace {

constexpr uint32_t kFlags = kAdmin | kNoscript | kLoading | kStale;

// ---- GET

Outcome get(Call& call) {
  const auto found = matching_values(call.session->host.settings(), call.args.subspan(2));
  call.reply().map(found.size());
  for (const auto& [name, value] : found) write_entry(call.reply(), name, value);
  return Outcome::kDone;
}

// ---- SET

Error too_many_clients(uint32_t possible) {
  return {ErrorCode::kFull,
          "ERR CONFIG SET failed (possibly related to argument 'maxclients') - The operating system is not able to "
          "handle the specified number of clients, try with " +
              std::to_string(possible)};
}

// Setting a TLS directive reads the files again, even if its value stays.
Result<> apply_tls_changes(Settings& settings, std::span<const std::string_view> pairs) {
  for (size_t i = 0; i < pairs.size(); i += 2) {
    const std::string name(find_directive(pairs[i])->name);
    if (!name.starts_with("tls-")) continue;
    const Result<> loaded = reload_tls(settings);
    if (loaded) break;
    return Error{ErrorCode::kInvalid, "ERR CONFIG SET failed (possibly related to argument '" + name +
                                          "') - Unable to update TLS configuration: " + loaded.error().message};
  }
  return {};
}

struct ConfigChange {
  OwnedArguments pairs;
  acl::Author author;
  bool for_cluster;
};

std::optional<std::string_view> given_value(std::span<const std::string_view> pairs, std::string_view name) {
  for (size_t i = 0; i < pairs.size(); i += 2) {
    if (same_word(pairs[i], name)) return pairs[i + 1];
  }
  return std::nullopt;
}

Result<Settings> checked_settings(Node& node, std::span<const std::string_view> pairs) {
  Result<Settings> settings = change_settings(*node.settings(), pairs);
  if (!settings) return settings;
  if (const Result<> applied = apply_tls_changes(*settings, pairs); !applied) return applied.error();
  const uint32_t possible = clients_possible(*settings, node.slot_table().open_ids().size());
  if (possible < settings->max_clients && settings->max_clients != node.settings()->max_clients)
    return too_many_clients(possible);
  return settings;
}

void set_on_node(Node& node, const std::shared_ptr<const ConfigChange>& change, const SendReply& send) {
  std::vector<std::string_view> pairs;
  for (auto rest = change->pairs.words(); !rest.empty(); rest = rest.subspan(2)) {
    // The cluster's password is that of the default user. A copy on one node would outlive its next change.
    if (!change->for_cluster || !(find_directive(rest[0])->is_shared() || same_word(rest[0], "requirepass")))
      pairs.insert(pairs.end(), {rest[0], rest[1]});
  }
  Result<Settings> settings = pairs.empty() ? *node.settings() : checked_settings(node, pairs);
  if (!settings) return send_outcome(send, settings.error());
  // The leaders evict for all nodes, so patterns on this node alone would protect nothing.
  if (settings->cluster && settings->eviction.patterns != node.settings()->eviction.patterns)
    return send_outcome(
        send, Error{ErrorCode::kInvalid, "ERR all nodes need the same maxmemory-patterns; use CAPSTAN CONFIG SET"});
  for (size_t i = 0; i < pairs.size(); i += 2) {
    if (const Directive& directive = *find_directive(pairs[i]); directive.means_nothing())
      log_warning("CONFIG SET " + std::string(directive.name) + " has no effect in Capstan");
  }
  if (settings->values != node.settings()->values) set_has_unsaved_settings(true);
  set_log_level(settings->log_level);
  set_log_hides_keys(settings->hides_keys_in_log);
  set_background_purge(settings->background_purge);
  node.publish(node.worker(0), std::make_shared<const Settings>(std::move(*settings)), [&node, change, send](Worker&) {
    const std::optional<std::string_view> password = given_value(change->pairs.words(), "requirepass");
    if (!password) return send_outcome(send, {});
    node.users().follow_requirepass(change->author, std::string(*password), change->for_cluster,
                                    [send](const Result<>& result) { send_outcome(send, result); });
  });
}

// The shared directives go first, because they can fail for want of a majority. Applications repeat their CONFIG SET at
// every start, so values that are already in effect need none.
void set_on_cluster(Node& node, const std::shared_ptr<const ConfigChange>& change, const SendReply& send) {
  const SettingsSnapshot old = node.settings();
  const Result<Settings> wanted = checked_settings(node, change->pairs.words());
  if (!wanted) return send_outcome(send, wanted.error());
  if (wanted->require_pass.empty() && !old->require_pass.empty())
    return send_outcome(
        send, Error{ErrorCode::kInvalid,
                    "ERR this node has its own requirepass; remove it from every node's configuration first"});
  MapAgent& agent = node.peers()->membership().agent();
  std::map<std::string, std::string> values;
  bool is_in_effect = true;
  for (auto rest = change->pairs.words(); !rest.empty(); rest = rest.subspan(2)) {
    const Directive& directive = *find_directive(rest[0]);
    if (!directive.is_shared()) continue;
    if (const Result<> known = check_known_to_all(*wanted, directive, node.active_protocol()); !known)
      return send_outcome(send, known);
    const std::string name(directive.name);
    const std::string& value = values[name] = wanted->values[directive_number(directive)];
    is_in_effect &= value == old->values[directive_number(directive)] && agent.map() &&
                    agent.map()->settings.contains(name) && agent.map()->settings.at(name).value == value;
  }
  if (is_in_effect) return set_on_node(node, change, send);
  const auto edit = [values](cluster::ClusterMap& map, const cluster::IsUp& is_up) {
    return set_settings(map, values, is_up);
  };
  const auto finish = [&node, change, send](const Result<>& result) {
    result ? set_on_node(node, change, send) : send_outcome(send, result);
  };
  agent.change(edit, old->strong_timeout_ms, finish, absl::StrJoin(values, "\n", absl::PairFormatter(" ")));
}

Outcome set(Call& call) {
  if (call.args.size() % 2 != 0) return reply_syntax_error(call);
  const Session& session = *call.session;
  const std::span<const std::string_view> pairs = call.args.subspan(2);
  // An isolated node must be able to leave the cluster's scope.
  const bool for_cluster = has_cluster_scope(session) && !given_value(pairs, "command-scope");
  const auto change = std::make_shared<const ConfigChange>(
      ConfigChange{OwnedArguments(pairs), session.host.access().author(session), for_cluster});
  return on_first_worker(call, [change](Node& node, const SendReply& send) {
    change->for_cluster ? set_on_cluster(node, change, send) : set_on_node(node, change, send);
  });
}

// ---- REWRITE

// The one command that writes a file on a worker: it is rare, and short.
Outcome rewrite(Call& call) {
  if (call.session->host.settings().config_file.empty())
    return reply_error(call, "ERR The server is running without a config file");
  return on_first_worker(call, [](Node& node, const SendReply& send) {
    Result<> done = rewrite_config_file(*node.settings(), environ);
    if (done) done = node.users().rewrite_configuration();
    if (done) set_has_unsaved_settings(false);
    if (!done) log_warning("CONFIG REWRITE: " + done.error().message);
    send([&](resp::Writer& out) { done ? out.ok() : out.error("ERR Rewriting config file: " + done.error().message); });
  });
}

// ---- RESETSTAT

Outcome resetstat(Call& call) {
  return change_every_worker(call, [](Worker& worker) { worker.reset_statistics(); });
}

Outcome help(Call& call) {
  return reply_help(call, "CONFIG",
                    {
                        "GET <pattern> [<pattern> ...]",
                        "    The directives whose names match, and their values.",
                        "SET <directive> <value> [<directive> <value> ...]",
                        "    Changes directives: all of them, or none if there is an error.",
                        "RESETSTAT",
                        "    Sets the counters of INFO to zero.",
                        "REWRITE",
                        "    Writes the directives as they are now to the configuration file.",
                    });
}

constexpr CommandDefaults kDefaults = {.group = "server", .complexity = "O(1)"};

constexpr CommandSpec kSubcommands[] = {
    {.name = "get",
     .arity = -3,
     .flags = kFlags,
     .run = get,
     .categories = "dangerous",
     .since = "2.0.0",
     .complexity = "O(N) for N directives",
     .summary = "Replies directives and their values",
     .syntax = "<parameter:string> …"},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = help,
     .since = "5.0.0",
     .summary = "Lists the subcommands"},
    {.name = "resetstat",
     .arity = 2,
     .flags = kFlags,
     .run = resetstat,
     .categories = "dangerous",
     .since = "2.0.0",
     .summary = "Sets the counters of INFO to zero"},
    {.name = "rewrite",
     .arity = 2,
     .flags = kFlags,
     .run = rewrite,
     .categories = "dangerous",
     .since = "2.8.0",
     .summary = "Writes the directives as they are now to the configuration file"},
    {.name = "set",
     .arity = -4,
     .flags = kFlags | kSomeSecret,
     .run = set,
     .categories = "dangerous",
     .since = "2.0.0",
     .complexity = "O(N) for N directives",
     .summary = "Changes directives while the server runs",
     .syntax = "(<parameter:string> <value:string>)…",
     .tips = "request_policy:all_nodes response_policy:all_succeeded"},
};

constexpr CommandSpec kCommands[] = {
    {.name = "config",
     .arity = -2,
     .since = "2.0.0",
     .complexity = "Depends on the subcommand",
     .summary = "The server's directives",
     .subcommands = kSubcommands},
};

}  // namespace

CommandFamily config_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
