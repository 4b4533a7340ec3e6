// SENTINEL: master discovery and manual failover for clients of Redis Sentinel.
#include "resp/glob.h"
#include "server/admin/commands/cluster/map_replies.h"
#include "server/admin/commands/cluster/topology_reply.h"
#include "server/admin/node_report.h"
#include "server/admin/sentinel_view.h"
#include "server/commands/data/common/help.h"
#include "server/config/directives.h"
#include "server/node/node.h"

namespace capstan {
namespace {

using WriteSentinelReply = std::function<void(const SentinelView&, resp::Writer&)>;

constexpr std::string_view kNoSuchMaster = "ERR No such master with that name";

bool names_master(const Call& call) { return call.args[2] == call.session->host.settings().master_name(); }

Outcome reply_as_sentinel(Call& call, const WriteSentinelReply& write) {
  const SentinelView::Client client{call.session->listener, call.session->local_address, call.session->tls};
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

constexpr CommandSpec sentinel_row(std::string_view name, int arity, CommandFunction run, std::string_view since,
                                   std::string_view summary, uint32_t flags = kAdmin, std::string_view syntax = "") {
  return {.name = name,
          .arity = arity,
          .flags = flags,
          .traits = kOnSentinelPort,
          .run = run,
          .group = "sentinel",
          .since = since,
          .complexity = "O(N) for N nodes and shards",
          .summary = summary,
          .syntax = arity == 3 ? "<master-name:string>" : syntax};
}

constexpr CommandSpec kSubcommands[] = {
    sentinel_row("ckquorum", 3, sentinel_report<&SentinelView::write_quorum_check>, "2.8.4",
                 "Checks that enough nodes are reachable to elect a master"),
    sentinel_row("config", -4, sentinel_config, "6.2.0", "Replies the Sentinel options of this node", kAdmin,
                 "GET <parameter:string> …"),
    sentinel_row("failover", 3, sentinel_failover, "2.8.4", "Hands the leadership of shard 0 to another replica"),
    sentinel_row("get-master-addr-by-name", 3, sentinel_master_address, "2.8.4",
                 "Replies the address of the leader of shard 0"),
    sentinel_row("get-primary-addr-by-name", 3, sentinel_master_address, "8.0.0",
                 "Valkey's name of GET-MASTER-ADDR-BY-NAME"),
    sentinel_row("help", 2, help, "6.2.0", "Lists the subcommands", kLoading | kStale),
    sentinel_row("master", 3, sentinel_report<&SentinelView::write_master>, "2.8.4", "Describes the leader of shard 0"),
    sentinel_row("masters", 2, sentinel_masters, "2.8.4", "Lists the masters, of which there is one"),
    sentinel_row("myid", 2, sentinel_myid, "6.2.0", "Replies the id of this node"),
    sentinel_row("primaries", 2, sentinel_masters, "8.0.0", "Valkey's name of MASTERS"),
    sentinel_row("primary", 3, sentinel_report<&SentinelView::write_master>, "8.0.0", "Valkey's name of MASTER"),
    sentinel_row("replicas", 3, sentinel_report<&SentinelView::write_replicas>, "5.0.0",
                 "Lists the followers of shard 0"),
    sentinel_row("sentinels", 3, sentinel_report<&SentinelView::write_sentinels>, "2.8.4", "Lists the other nodes"),
    sentinel_row("slaves", 3, sentinel_report<&SentinelView::write_replicas>, "2.8.0", "The older name of REPLICAS"),
};

constexpr CommandSpec kCommands[] = {
    {.name = "sentinel",
     .arity = -2,
     .flags = kAdmin,
     .traits = kOnSentinelPort,
     .group = "sentinel",
     .since = "2.8.4",
     .complexity = "that of the subcommand",
     .summary = "Commands for clients of Redis Sentinel",
     .subcommands = kSubcommands},
};

}  // namespace

std::span<const CommandSpec> sentinel_commands() { return kCommands; }

}  // namespace capstan
