// CONFIG. Changes are made by worker 0 alone, one after the other, so that none is lost; then every worker takes the
// new settings over.
#include "server/config/config.h"

#include <unistd.h>

#include <string>

#include "resp/limits.h"
#include "server/admin/commands/cluster/map_replies.h"
#include "server/admin/every_worker.h"
#include "server/client/connection.h"
#include "server/commands/data/common/help.h"
#include "server/config/config_rewrite.h"
#include "server/config/descriptor_limit.h"
#include "server/config/tls_contexts.h"
#include "server/node/node.h"
#include "server/node/user_store.h"
#include "server/process/log.h"
#include "server/process/memory_use.h"
#include "server/table/owned_arguments.h"

namespace capstan {
namespace {

constexpr uint32_t kFlags = kAdmin | kNoscript | kLoading | kStale;

// Sends the reply from worker 0, where it is known, by way of the session's own.
void send_from(Worker& zero, unsigned to, const LaterReply& later, std::string reply) {
  zero.post(to, [later, reply = std::move(reply)](Worker&) { later.send(reply); });
}

// ---- GET

Outcome get(Call& call) {
  const auto found = matching_values(call.session->host.settings(), call.args.subspan(2));
  call.reply().map(found.size());
  for (const auto& [name, value] : found) {
    call.reply().bulk(name);
    call.reply().bulk(value);
  }
  return Outcome::kDone;
}

// ---- SET

void publish(Worker& zero, Settings settings, const std::optional<acl::Author>& sets_password, unsigned to,
             const LaterReply& later) {
  set_log_level(settings.log_level);
  set_background_purge(settings.background_purge);
  const auto reply = [&zero, to, later](const Result<>& result) {
    send_from(zero, to, later, result ? std::string(resp::kOk) : encode_error(result.error().message));
  };
  zero.node().publish(zero, std::make_shared<const Settings>(std::move(settings)),
                      [reply, sets_password](Worker& done) {
                        sets_password ? done.node().users().follow_requirepass(*sets_password, reply) : reply({});
                      });
}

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

Outcome set(Call& call) {
  if (call.args.size() % 2 != 0) return reply_syntax_error(call);
  Worker& worker = worker_of(*call.session);
  const LaterReply later(*call.session);
  worker.post(0, [to = worker.index(), later, author = call.session->host.access().author(*call.session),
                  pairs = OwnedArguments(call.args.subspan(2))](Worker& zero) {
    Result<Settings> settings = change_settings(*zero.node().settings(), pairs.words());
    if (!settings) return send_from(zero, to, later, encode_error(settings.error().message));
    if (const Result<> applied = apply_tls_changes(*settings, pairs.words()); !applied)
      return send_from(zero, to, later, encode_error(applied.error().message));
    const uint32_t possible = clients_possible(*settings, zero.slot_table().open_ids().size());
    if (possible < settings->max_clients && settings->max_clients != zero.settings().max_clients) {
      return send_from(zero, to, later, encode_error(too_many_clients(possible).message));
    }
    std::optional<acl::Author> sets_password;
    for (size_t i = 0; i < pairs.words().size(); i += 2) {
      const Directive& directive = *find_directive(pairs.words()[i]);
      if (directive.name == "requirepass") sets_password = author;
      if (directive.means_nothing())
        log_warning("CONFIG SET " + std::string(directive.name) + " has no effect in Capstan");
    }
    publish(zero, std::move(settings.value()), sets_password, to, later);
  });
  return Outcome::kLater;
}

// ---- REWRITE

// The one command that writes a file on a worker: it is rare, and short.
Outcome rewrite(Call& call) {
  if (call.session->host.settings().config_file.empty())
    return reply_error(call, "ERR The server is running without a config file");
  return on_first_worker(call, [](Node& node, const SendReply& send) {
    Result<> done = rewrite_config_file(*node.settings(), environ);
    if (done) done = node.users().rewrite_configuration();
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

constexpr CommandSpec kSubcommands[] = {
    {.name = "get",
     .arity = -3,
     .flags = kFlags,
     .run = get,
     .categories = "dangerous",
     .group = "server",
     .since = "2.0.0",
     .complexity = "O(N) for N directives",
     .summary = "Replies directives and their values",
     .syntax = "<parameter:string> …"},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = help,
     .group = "server",
     .since = "5.0.0",
     .complexity = "O(1)",
     .summary = "Lists the subcommands"},
    {.name = "resetstat",
     .arity = 2,
     .flags = kFlags,
     .run = resetstat,
     .categories = "dangerous",
     .group = "server",
     .since = "2.0.0",
     .complexity = "O(1)",
     .summary = "Sets the counters of INFO to zero"},
    {.name = "rewrite",
     .arity = 2,
     .flags = kFlags,
     .run = rewrite,
     .categories = "dangerous",
     .group = "server",
     .since = "2.8.0",
     .complexity = "O(1)",
     .summary = "Writes the directives as they are now to the configuration file"},
    {.name = "set",
     .arity = -4,
     .flags = kFlags | kSomeSecret,
     .run = set,
     .categories = "dangerous",
     .group = "server",
     .since = "2.0.0",
     .complexity = "O(N) for N directives",
     .summary = "Changes directives while the server runs",
     .syntax = "(<parameter:string> <value:string>)…",
     .tips = "request_policy:all_nodes response_policy:all_succeeded"},
};

constexpr CommandSpec kCommands[] = {
    {.name = "config",
     .arity = -2,
     .group = "server",
     .since = "2.0.0",
     .complexity = "Depends on the subcommand",
     .summary = "The server's directives",
     .subcommands = kSubcommands},
};

}  // namespace

std::span<const CommandSpec> config_commands() { return kCommands; }

}  // namespace capstan
