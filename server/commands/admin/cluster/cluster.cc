// CLUSTER, as far as it asks; what it changes in Redis follows here from the configuration and from elections.
#include "base/slot.h"
#include "server/commands/admin/cluster/presentation.h"
#include "server/commands/admin/cluster/topology_reply.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/help.h"
#include "server/commands/data/keys/slot_walk.h"
#include "server/execution/executor.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"

namespace capstan {
namespace {

using lmdb_store::Keyspace;

bool clustered(const Call& call) {
  return call.session->host.settings().cluster.has_value() && !appears_standalone(*call.session);
}

Outcome reply_disabled(Call& call) { return reply_error(call, "ERR This instance has cluster support disabled"); }

Outcome reply_if_clustered(Call& call, void (*write)(const Topology&, resp::Writer&)) {
  return clustered(call) ? reply_from_topology(call, write) : reply_disabled(call);
}

Outcome cluster_info(Call& call) {
  return reply_if_clustered(call, [](const Topology& topology, resp::Writer& writer) {
    writer.verbatim("txt", cluster_info_text(topology));
  });
}

// Clients add up DBSIZE and SCAN over all masters, so without redirect ports they may see only one.
Outcome reply_with_map(Call& call, void (*write)(const Topology&, resp::Writer&), bool needs_one_master = false) {
  if (!clustered(call)) return reply_disabled(call);
  return reply_from_topology(call, [write, needs_one_master](const Topology& topology, resp::Writer& writer) {
    if (needs_one_master || topology.lacks_redirect_ports()) return write(topology.with_one_master(), writer);
    write(topology, writer);
  });
}

Outcome nodes(Call& call) {
  return reply_with_map(call, [](const Topology& topology, resp::Writer& writer) {
    writer.verbatim("txt", cluster_nodes_text(topology));
  });
}

Outcome slots(Call& call) {
  const Session& session = *call.session;
  const bool hides_seeds = session.library.has(Quirk::kAsksRandomSeeds);
  const bool reads_by_zone =
      session.library.has_zone_affinity() && !session.is_confined() && session.host.slot_table().size() > 1;
  return reply_with_map(call, hides_seeds ? write_cluster_slots_without_seeds : write_cluster_slots, reads_by_zone);
}

Outcome shards(Call& call) { return reply_with_map(call, write_cluster_shards); }

Outcome myid(Call& call) {
  if (!clustered(call)) return reply_disabled(call);
  const cluster::Nodes& configured = *call.session->host.settings().cluster;
  call.reply().bulk(node_id(configured.cluster_name, configured.me));
  return Outcome::kDone;
}

// In Redis a shard is a master with its replicas. So the id is that of the first shard that this node's master leads,
// which stays the same when another node takes over.
Outcome myshardid(Call& call) {
  return reply_if_clustered(call, [](const Topology& topology, resp::Writer& writer) {
    const Topology::Member& self = topology.self();
    const Topology::Member& master = self.master != nullptr ? *self.master : self;
    const std::vector<ShardId>& shards = master.leads.empty() ? self.follows : master.leads;
    writer.bulk(node_id(topology.history_id(), shards.empty() ? self.id : std::to_string(shards.front())));
  });
}

Outcome keyslot(Call& call) {
  if (!clustered(call)) return reply_disabled(call);
  call.reply().integer(slot_of(call.args[2]));
  return Outcome::kDone;
}

// What a node says of a slot is what it holds itself, as in Redis; nothing if the slot's shard is elsewhere.

unsigned owner_of(const Call& call, Slot slot) { return call.session->host.owner(call.router->table().shard_of(slot)); }

Keyspace* keyspace_of(Worker& owner, Slot slot) {
  Shard* const shard = owner.executor().shard(owner.slot_table().shard_of(slot));
  return shard == nullptr ? nullptr : &shard->keyspace();
}

Database stored_database(Worker& owner, Slot slot, Database selected) {
  Shard* const shard = owner.executor().shard(owner.slot_table().shard_of(slot));
  return shard == nullptr ? selected : shard->database_map(Level::kLocal).stored(selected);
}

bool is_slot(int64_t number) { return number >= 0 && number < kSlots; }

Outcome countkeysinslot(Call& call) {
  if (!clustered(call)) return reply_disabled(call);
  const std::optional<int64_t> number = integer_argument(call, 2);
  if (!number) return Outcome::kDone;
  if (!is_slot(*number)) return reply_error(call, "ERR Invalid slot");
  const Slot slot = static_cast<Slot>(*number);
  const LaterReply later(*call.session);
  const auto count = [slot, database = call.database, later, home = call.session->host.index()](Worker& owner) {
    const Keyspace* const keyspace = keyspace_of(owner, slot);
    const uint64_t keys =
        keyspace == nullptr ? 0 : keyspace->slots().at(stored_database(owner, slot, database), slot).keys;
    owner.post(home, [keys, later](Worker&) { later.send_count(keys); });
  };
  worker_of(*call.session).post(owner_of(call, slot), count);
  return Outcome::kLater;
}

struct SlotQuestion {
  SlotWalk walk;
  Slot slot;
  LaterReply later;
  unsigned home;  // the session's worker
};

void answer(const std::shared_ptr<SlotQuestion>& question) {
  const std::vector<std::string>& keys = question->walk.keys();
  question->later.compose([&](resp::Writer& writer) {
    writer.array(keys.size());
    for (const std::string& key : keys) writer.bulk(key);
  });
}

// On the worker of the slot's shard, turn by turn.
void walk(Worker& owner, const std::shared_ptr<SlotQuestion>& question) try {
  Keyspace* const keyspace = keyspace_of(owner, question->slot);
  if (keyspace != nullptr && question->walk.advance(*keyspace, owner.now_ms())) {
    return owner.post(owner.index(), [question](Worker& same) { walk(same, question); });
  }
  owner.post(question->home, [question](Worker&) { answer(question); });
} catch (const lmdb_store::DamagedData&) {
  owner.post(question->home, [question](Worker&) { question->later.send("-CORRUPT a key is damaged on disk\r\n"); });
}

Outcome getkeysinslot(Call& call) {
  if (!clustered(call)) return reply_disabled(call);
  const std::optional<int64_t> number = integer_argument(call, 2);
  if (!number) return Outcome::kDone;
  const std::optional<int64_t> count = integer_argument(call, 3);
  if (!count) return Outcome::kDone;
  if (!is_slot(*number) || *count < 0) return reply_error(call, "ERR Invalid slot or number of keys");
  const Slot slot = static_cast<Slot>(*number);
  const auto start = [slot, database = call.database, count = static_cast<uint64_t>(*count),
                      later = LaterReply(*call.session), home = call.session->host.index()](Worker& owner) {
    const SlotWalk keys(stored_database(owner, slot, database), slot, count);
    walk(owner, std::make_shared<SlotQuestion>(SlotQuestion{keys, slot, later, home}));
  };
  worker_of(*call.session).post(owner_of(call, slot), start);
  return Outcome::kLater;
}

Outcome help(Call& call) {
  if (!clustered(call)) return reply_disabled(call);
  return reply_help(
      call, "CLUSTER",
      {
          "COUNTKEYSINSLOT <slot>",
          "    How many keys of the slot this node holds.",
          "GETKEYSINSLOT <slot> <count>",
          "    Names of keys of the slot that this node holds.",
          "INFO",
          "    The state of the cluster, as this node sees it.",
          "KEYSLOT <key>",
          "    The slot of a key.",
          "MYID",
          "    The id of this node.",
          "MYSHARDID",
          "    An id that a master and its replicas have in common.",
          "NODES",
          "    A line for each node: <id> <host>:<port>@<cluster port> <flags> <master> 0 0 <epoch> <link> <slots> ...",
          "SHARDS",
          "    The slots of each shard, and the nodes that hold it.",
          "SLOTS",
          "    For each range of slots its first and its last one, and the nodes, the leader first.",
      });
}

constexpr std::string_view kTips = "nondeterministic_output";

constexpr CommandDefaults kDefaults = {.group = "cluster"};

constexpr CommandSpec kSubcommands[] = {
    {.name = "countkeysinslot",
     .arity = 3,
     .flags = kStale | kAfterOthers,
     .run = countkeysinslot,
     .since = "3.0.0",
     .complexity = "O(1)",
     .summary = "Counts the keys of a slot that this node holds",
     .syntax = "<slot:integer>"},
    {.name = "getkeysinslot",
     .arity = 4,
     .flags = kStale | kAfterOthers,
     .run = getkeysinslot,
     .since = "3.0.0",
     .complexity = "O(N) for N keys; works in pieces, so that others are served in between",
     .summary = "Lists keys of a slot that this node holds",
     .syntax = "<slot:integer> <count:integer>",
     .tips = kTips},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = help,
     .since = "5.0.0",
     .complexity = "O(1)",
     .summary = "Lists the subcommands"},
    {.name = "info",
     .arity = 2,
     .flags = kStale,
     .run = cluster_info,
     .since = "3.0.0",
     .complexity = "O(N) for N shards",
     .summary = "Replies the state of the cluster",
     .tips = kTips},
    {.name = "keyslot",
     .arity = 3,
     .flags = kStale,
     .run = keyslot,
     .since = "3.0.0",
     .complexity = "O(N) for N bytes of the key",
     .summary = "Replies the slot of a key",
     .syntax = "<key:string>"},
    {.name = "myid",
     .arity = 2,
     .flags = kStale,
     .run = myid,
     .since = "3.0.0",
     .complexity = "O(1)",
     .summary = "Replies the id of this node"},
    {.name = "myshardid",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = myshardid,
     .since = "7.2.0",
     .complexity = "O(N) for N shards",
     .summary = "Replies an id that a master and its replicas have in common",
     .tips = kTips},
    {.name = "nodes",
     .arity = 2,
     .flags = kStale,
     .run = nodes,
     .since = "3.0.0",
     .complexity = "O(N) for N nodes and shards",
     .summary = "Lists the nodes, and the slots of the shards that they lead",
     .tips = kTips},
    {.name = "shards",
     .arity = 2,
     .flags = kStale,
     .run = shards,
     .since = "7.0.0",
     .complexity = "O(N) for N shards and their replicas",
     .summary = "Lists the shards with their slots and the nodes that hold them",
     .tips = kTips},
    {.name = "slots",
     .arity = 2,
     .flags = kStale,
     .run = slots,
     .since = "3.0.0",
     .complexity = "O(N) for N shards and their replicas",
     .summary = "Lists the ranges of slots with the nodes that hold them",
     .tips = kTips},
};

constexpr CommandSpec kCommands[] = {
    {.name = "cluster",
     .arity = -2,
     .since = "3.0.0",
     .complexity = "that of the subcommand",
     .summary = "Tells about the cluster",
     .subcommands = kSubcommands},
};

}  // namespace

CommandFamily cluster_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
