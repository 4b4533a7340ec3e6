// SENTINEL: master discovery and manual failover for clients of Redis Sentinel.
#include "resp/glob.h"
#include "server/admin/local_master.h"
#include "server/admin/node_report.h"
#include "server/admin/sentinel_view.h"
#include "server/commands/admin/cluster/map_replies.h"
#include "server/commands/admin/cluster/topology_reply.h"
#include "server/commands/data/common/help.h"
#include "server/config/directives.h"
#include "server/execution/executor.h"
#include "server/node/node.h"
#include "server/node/sentinel/leader_watch.h"

namespace capstan {
namespace {

using WriteSentinelReply = std::function<void(const SentinelView&, resp::Writer&)>;

constexpr std::string_view kNoSuchMaster = "ERR No such master with that name";

bool names_master(const Call& call) { return call.args[2] == call.session->host.settings().master_name(); }

Outcome reply_as_sentinel(Call& call, const WriteSentinelReply& write) {
  const SentinelView::Client client{call.session->listener, call.session->local_address, call.session->tls,
                                    has_local_master(*call.session)};
  return reply_from_topology(
      call, [&host = call.session->host, client, write](const Topology& topology, resp::Writer& writer) {
        write(SentinelView(topology, host.settings(), client), writer);
      });
}

template <void (SentinelView::*write)(resp::Writer&) const>
Outcome sentinel_report(Call& call) {
  return names_master(call) ? reply_as_sentinel(call, write) : reply_error(call, kNoSuchMaster);
}

Outcome sentinel_masters(Call& call) {
  return reply_as_sentinel(call, [](const SentinelView& view, resp::Writer& writer) {
    writer.array(1);
    view.write_master(writer);
  });
}

Outcome sentinel_master_address(Call& call) {
  if (!names_master(call)) {
    call.reply().null_array();
    return Outcome::kDone;
  }
  return reply_as_sentinel(call, [](const SentinelView& view, resp::Writer& writer) {
    writer.array(2);
    writer.bulk(view.master().host);
    writer.bulk_integer(view.master().port);
  });
}

Outcome sentinel_myid(Call& call) {
  return reply_as_sentinel(call, [](const SentinelView& view, resp::Writer& writer) { writer.bulk(view.own_id()); });
}

// Nodes always resolve host names, and announce a host as it was configured.
Outcome sentinel_config(Call& call) {
  if (!same_word(call.args[2], "get")) return reply_error(call, "ERR Only SENTINEL CONFIG GET is supported");
  const Settings& settings = call.session->host.settings();
  const Directive& level = *find_directive("loglevel");
  const std::string port = std::to_string(settings.sentinel.announce_port);
  std::vector<std::pair<std::string_view, std::string_view>> options = {
      {"resolve-hostnames", "yes"},
      {"announce-hostnames", "yes"},
      {"announce-ip", settings.announce_hostname.empty() ? settings.announce_ip : settings.announce_hostname},
      {"announce-port", port},
      {"sentinel-user", ""},
      {"sentinel-pass", settings.sentinel.password.value_or("").empty() ? "" : "(redacted)"},
      {"loglevel",
       settings.values.empty() ? level.initial : std::string_view(settings.values[directive_number(level)])}};
  std::erase_if(options, [&call](const auto& option) {
    return std::none_of(call.args.begin() + 3, call.args.end(), [&option](std::string_view pattern) {
      return resp::glob_match(pattern, option.first, resp::LetterCase::kIgnored);
    });
  });
  call.reply().map(options.size());
  for (const auto& [name, value] : options) write_entry(call.reply(), name, value);
  return Outcome::kDone;
}

Result<> begin_failover(Worker& owner) {
  const ShardSet& own_shards = owner.executor().shards();
  const Topology topology = topology_of(owner, {own_shards.status(own_shards[kSentinelShard])});
  const SentinelView view(topology, owner.settings(), {});
  if (view.successor() == nullptr) return Error{ErrorCode::kNotFound, "NOGOODSLAVE No suitable replica to promote"};
  return owner.leader_watch().fail_over_to(view.successor()->node);
}

Outcome sentinel_failover(Call& call) {
  if (!names_master(call)) return reply_error(call, kNoSuchMaster);
  Worker& worker = worker_of(*call.session);
  worker.post(0, [home = worker.index(), later = LaterReply(*call.session)](Worker& owner) {
    owner.post(home, [later, begun = begin_failover(owner)](Worker&) {
      later.send(begun ? resp::kOk : encode_error(begun.error().message));
    });
  });
  return Outcome::kLater;
}

Outcome help(Call& call) {
  return reply_help(call, "SENTINEL",
                    {
                        "CKQUORUM <name>",
                        "    Whether enough nodes are reachable to elect a master.",
                        "CONFIG GET <pattern> [<pattern> ...]",
                        "    The Sentinel options of this node.",
                        "FAILOVER <name>",
                        "    Hands the leadership of shard 0 to another replica.",
                        "GET-MASTER-ADDR-BY-NAME <name>, GET-PRIMARY-ADDR-BY-NAME <name>",
                        "    The host and port of the master, which is the leader of shard 0.",
                        "MASTER <name>, PRIMARY <name>",
                        "    The state of the master.",
                        "MASTERS, PRIMARIES",
                        "    The same, as a list of one.",
                        "MYID",
                        "    The id of this node.",
                        "REPLICAS <name>",
                        "    The other replicas of shard 0.",
                        "SENTINELS <name>",
                        "    The other nodes.",
                    });
}

constexpr CommandDefaults kDefaults = {.group = "sentinel", .complexity = "O(N) for N nodes and shards"};

constexpr CommandSpec kSubcommands[] = {
    {.name = "ckquorum",
     .arity = 3,
     .flags = kAdmin,
     .traits = kOnSentinelPort,
     .run = sentinel_report<&SentinelView::write_quorum_check>,
     .since = "2.8.4",
     .summary = "Checks that enough nodes are reachable to elect a master",
     .syntax = "<master-name:string>"},
    {.name = "config",
     .arity = -4,
     .flags = kAdmin,
     .traits = kOnSentinelPort,
     .run = sentinel_config,
     .since = "6.2.0",
     .summary = "Replies the Sentinel options of this node",
     .syntax = "GET <parameter:string> …"},
    {.name = "failover",
     .arity = 3,
     .flags = kAdmin,
     .traits = kOnSentinelPort,
     .run = sentinel_failover,
     .since = "2.8.4",
     .summary = "Hands the leadership of shard 0 to another replica",
     .syntax = "<master-name:string>"},
    {.name = "get-master-addr-by-name",
     .arity = 3,
     .flags = kAdmin,
     .traits = kOnSentinelPort,
     .run = sentinel_master_address,
     .since = "2.8.4",
     .summary = "Replies the address of the leader of shard 0",
     .syntax = "<master-name:string>"},
    {.name = "get-primary-addr-by-name",
     .arity = 3,
     .flags = kAdmin,
     .traits = kOnSentinelPort,
     .run = sentinel_master_address,
     .since = "8.0.0",
     .summary = "Valkey's name of GET-MASTER-ADDR-BY-NAME",
     .syntax = "<master-name:string>"},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .traits = kOnSentinelPort,
     .run = help,
     .since = "6.2.0",
     .summary = "Lists the subcommands"},
    {.name = "master",
     .arity = 3,
     .flags = kAdmin,
     .traits = kOnSentinelPort,
     .run = sentinel_report<&SentinelView::write_master>,
     .since = "2.8.4",
     .summary = "Describes the leader of shard 0",
     .syntax = "<master-name:string>"},
    {.name = "masters",
     .arity = 2,
     .flags = kAdmin,
     .traits = kOnSentinelPort,
     .run = sentinel_masters,
     .since = "2.8.4",
     .summary = "Lists the masters, of which there is one"},
    {.name = "myid",
     .arity = 2,
     .flags = kAdmin,
     .traits = kOnSentinelPort,
     .run = sentinel_myid,
     .since = "6.2.0",
     .summary = "Replies the id of this node"},
    {.name = "primaries",
     .arity = 2,
     .flags = kAdmin,
     .traits = kOnSentinelPort,
     .run = sentinel_masters,
     .since = "8.0.0",
     .summary = "Valkey's name of MASTERS"},
    {.name = "primary",
     .arity = 3,
     .flags = kAdmin,
     .traits = kOnSentinelPort,
     .run = sentinel_report<&SentinelView::write_master>,
     .since = "8.0.0",
     .summary = "Valkey's name of MASTER",
     .syntax = "<master-name:string>"},
    {.name = "replicas",
     .arity = 3,
     .flags = kAdmin,
     .traits = kOnSentinelPort,
     .run = sentinel_report<&SentinelView::write_replicas>,
     .since = "5.0.0",
     .summary = "Lists the followers of shard 0",
     .syntax = "<master-name:string>"},
    {.name = "sentinels",
     .arity = 3,
     .flags = kAdmin,
     .traits = kOnSentinelPort,
     .run = sentinel_report<&SentinelView::write_sentinels>,
     .since = "2.8.4",
     .summary = "Lists the other nodes",
     .syntax = "<master-name:string>"},
    {.name = "slaves",
     .arity = 3,
     .flags = kAdmin,
     .traits = kOnSentinelPort,
     .run = sentinel_report<&SentinelView::write_replicas>,
     .since = "2.8.0",
     .summary = "The older name of REPLICAS",
     .syntax = "<master-name:string>"},
};

constexpr CommandSpec kCommands[] = {
    {.name = "sentinel",
     .arity = -2,
     .flags = kAdmin,
     .traits = kOnSentinelPort,
     .since = "2.8.4",
     .complexity = "that of the subcommand",
     .summary = "Commands for clients of Redis Sentinel",
     .subcommands = kSubcommands},
};

}  // namespace

CommandFamily sentinel_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
