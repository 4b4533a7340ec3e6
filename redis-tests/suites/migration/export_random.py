"""A live export under random writes of all types and levels, with faults on both sides and with splits and merges."""

import contextlib
import random

from testbed.harness import wait_for
from testbed.load import Load
from testbed.marks import quick
from testbed.migration.export_tools import Exporter, assert_exported, exporting
from testbed.migration.import_tools import DEADLINE_S, SOURCE, address, following, other_servers
from testbed.nodes.resharding import merge, slots_by_shard, split
from testbed.workloads.sample_data import FAR_MS, as_map, run_all

IO_THREADS = 2

# K and L are keys, mostly of the line's type. V is a value, M a member, N a number, I an index and T an expiry time.
# G is a consumer group, and E the ID of a recent entry.
COMMANDS = {
    "string": """SET K V; SET K N; SET K V PXAT T; SET K V KEEPTTL; APPEND K V; SETRANGE K N V; INCRBY K N;
        SETBIT K N 1; MSET K V L V; GETDEL K; PFADD hll V; SET brief V PX 1""",
    "hash": "HSET K M V M V; HSET K M N; HDEL K M M; HINCRBY K M N",
    "set": "SADD K M M V; SREM K M; SPOP K N; SMOVE K L M; SUNIONSTORE K K L",
    "zset": "ZADD K N M N V; ZINCRBY K 0.1 M; ZREM K M; ZPOPMIN K; ZREMRANGEBYRANK K 3 N; ZUNIONSTORE K 2 K L",
    "list": """RPUSH K M V M V V; LPUSH K V M V V; RPUSH K V; LPOP K; RPOP K 3; LSET K I V; LREM K 2 M; LREM K -1 M;
        LREM K 0 M; LINSERT K BEFORE M V; LINSERT K AFTER M M; LMOVE K L LEFT RIGHT; LTRIM K 2 -3""",
    "stream": """XADD K * f V; XADD K * f V; XADD K * M V g V; XADD K MAXLEN 600 * f V; XDEL K E; XTRIM K MINID E;
        XGROUP CREATE K G 0 MKSTREAM; XGROUP CREATE K G $; XGROUP DESTROY K g0; XGROUP SETID K G E; XACK K G E E;
        XREADGROUP GROUP G M COUNT N STREAMS K >; XREADGROUP GROUP G M STREAMS K 0; XCLAIM K G M 0 E;
        XAUTOCLAIM K G M 0 0 COUNT 3; XGROUP DELCONSUMER K G M; XGROUP CREATECONSUMER K G M""",
}
FIELD_TTLS = {"hash": COMMANDS["hash"] + "; HPEXPIREAT K T FIELDS 2 M M; HPERSIST K FIELDS 1 M"}
DOCUMENTS = {"json": """JSON.SET K $ {"a":1,"b":[1]}; JSON.SET K $ {}; JSON.SET K $ [2]; JSON.SET K $.c N;
    JSON.SET K $.d {"e":[]}; JSON.DEL K $.c; JSON.NUMINCRBY K $.a N; JSON.ARRAPPEND K $..e N; JSON.ARRAPPEND K $ N"""}
ARRAYS = {"json": """JSON.SET K $ {"l":[[1,2],{"e":[3]},4,[5],6,7]} NX; JSON.ARRINSERT K $.l N [1,[2]] {"e":[0,1]};
    JSON.ARRINSERT K $.l 0 N; JSON.ARRINSERT K $.l[:4] 0 N; JSON.ARRAPPEND K $.l [8,9]; JSON.ARRAPPEND K $.l[2:6].e N;
    JSON.ARRPOP K $.l N; JSON.ARRPOP K $.l[1:5].e 0; JSON.DEL K $.l[:5][1]; JSON.SET K $.l[3] [3,4];
    JSON.NUMINCRBY K $.l[:6][0] N; JSON.SET K $.l[4].e [5,6]; JSON.ARRTRIM K $.l 1 40"""}
ANY_TYPE = "DEL K; RENAME K L; COPY K L REPLACE; MOVE K 1; PEXPIREAT K T; PEXPIREAT K T; PERSIST K"
RULES = "string:1 max ; string:2 union ; hash:1 min ; hash:2 concat ; zset:1 max"
DIRECTIVES = {"bulk-threshold": 64, "resolve": RULES.split(), "strong-timeout": 1000}


class Writer:
    def __init__(self, seed, commands, levels=()):
        self.random, self.commands, self.levels = random.Random(seed), commands, levels
        self.entries, self.accepted = [b"1-1"], 0

    def command(self):
        pick, below = self.random.choice, self.random.randrange
        kind = pick([*self.commands, *(kind for kind in ("list", "stream") if kind in self.commands)])
        draws = {
            "K": lambda: f"mixed:{below(4)}" if below(8) == 0 else f"{kind}:{below(4)}",
            "L": lambda: f"{kind}:{below(6)}",
            "V": lambda: self.random.randbytes(pick([0, 3, 3, 40])).hex(),
            "M": lambda: f"m{below(12)}",
            "N": lambda: below(1, 9),
            "I": lambda: below(-200, 200) // pick([1, 20]),
            "T": lambda: FAR_MS + below(1000),
            "G": lambda: f"g{below(3)}",
            "E": lambda: pick(self.entries[-20:]),
        }
        line = pick((ANY_TYPE if below(15) == 0 else self.commands[kind]).split(";"))
        return [draws[word]() if word in draws else word for word in line.split()]

    def step(self, connection):
        below = self.random.randrange
        commands = [self.command() for _ in range(4)]
        if below(5) == 0:
            commands = [["MULTI"], *commands, ["EXEC"]]
        elif below(40) == 0:
            library = "#!lua name=l%d\nredis.register_function('f%d', function() end)" % (below(3), below(3))
            commands = self.random.choice([[["SELECT", 1], ["FLUSHDB"]], [["SWAPDB", below(2), 2]],
                                           [["FUNCTION", "LOAD", "REPLACE", library]], [["FUNCTION", "DELETE", "l1"]]])
        commands.insert(0, ["SELECT", self.random.choice([0, 0, 0, 1, 2])])
        if self.levels:
            commands.insert(0, ["CONSISTENCY", self.random.choice(self.levels)])
        for command, reply in zip(commands, connection.pipeline(commands)):
            if command[0] == "XADD" and reply.kind == "$":
                self.entries.append(reply.value)
        self.accepted += not reply.is_error


def fill(server):
    """Each collection takes several frames of the snapshot."""
    items = [f"m{i % 97}" if i % 3 == 0 else f"{i:0400}" for i in range(600)]
    pairs = [word for pair in enumerate(items) for word in pair]
    commands = [["HSET", "hash:0", *pairs], ["ZADD", "zset:0", *pairs], ["SADD", "set:0", *items]]
    commands += [["RPUSH", f"list:{i}", *items] for i in range(3)]
    commands += [["XADD", "stream:0", f"0-{i + 1}", "f", item] for i, item in enumerate(items)]
    run_all(server, commands + ["XGROUP CREATE stream:0 g1 0".split(),
                                "XREADGROUP GROUP g1 m1 COUNT 400 STREAMS stream:0 >".split()])


def deliver_late_entries(server):
    """The cut-over would make them pending in the target."""
    with server.connect() as client:
        for database in range(3):
            client.call("SELECT", database)
            for key in client.call("KEYS", "*").plain():
                if client.call("CONSISTENCY", "LOCAL", "TYPE", key).value == b"stream":
                    for group in map(as_map, client.call("XINFO", "GROUPS", key).plain()):
                        client.call("XREADGROUP", "GROUP", group[b"name"], "last", "STREAMS", key, ">")


class Trial(contextlib.ExitStack):
    def __init__(self, context, target, commands):
        super().__init__()
        self.context, self.target = context, target
        self.cluster = context.cluster(3, {**DIRECTIVES, "shards": 2})
        self.source = self.cluster.nodes[0]
        self.load, self.writers = Load(), []
        for number, levels in enumerate([["LOCAL"]] * 3 + [["STRONG", "STRONG", "EVENTUAL"]] * 2):
            self.writers.append(Writer(context.random.random(), commands, levels))
            self.load.client(self.cluster.nodes, self.writers[-1].step, first=number, pause_s=0.02)

    def start_tool(self):
        nodes = ",".join(map(address, self.cluster.nodes))
        self.exporter = self.enter_context(
            Exporter(self.context, self.source, self.target, "--follow", "--from", nodes))

    def write(self, writers=5):
        self.load.wait_for_growth(lambda: [each.accepted for each in self.writers[:writers]], 8, "writes")

    def kill_tool(self):
        assert self.exporter.process.poll() is None, self.exporter.log()
        self.exporter.kill()
        self.write()
        self.start_tool()

    def roll_target_back(self):
        self.exporter.wait_following()
        self.target.call("SAVE")
        self.write()
        self.target.crash()

    def kill_leader(self):
        self.cluster.wait_for_leader().crash()

    def partition(self):
        self.cluster.isolate(self.context.random.choice(self.cluster.nodes))
        self.write(writers=3)
        self.cluster.heal()

    def split(self):
        shards = slots_by_shard(self.source)
        split(self.source, max(shards, key=lambda shard: len(shards[shard])), others=self.cluster.nodes)

    def merge(self):
        merge(self.source, *list(slots_by_shard(self.source))[-2:], others=self.cluster.nodes)

    def set_timeout(self, milliseconds):
        for node in self.cluster.nodes:
            run_all(node, [["CONFIG", "SET", "strong-timeout", milliseconds]])

    def have_replicas_converged(self):
        def versions(node):
            with node.connect() as client:
                client.call("CONSISTENCY", "LOCAL")
                return [{key: client.call("VERSION", key).raw for key in client.call("KEYS", "*").plain()}
                        for database in range(3) if client.call("SELECT", database)]

        return all(versions(node) == versions(self.source) for node in self.cluster.others(self.source))

    def run(self, rounds):
        self.set_timeout(60_000)
        fill(self.source)
        self.set_timeout(1000)
        faults = [self.kill_tool, self.roll_target_back, self.kill_leader, self.split, self.merge, self.partition]
        with self.load:
            self.start_tool()
            for _ in range(rounds):
                for fault in self.context.random.sample(faults, len(faults)):
                    self.write()
                    fault()
            self.partition()  # so that siblings remain
        self.set_timeout(60_000)
        self.cluster.wait_until_serves()
        wait_for(self.have_replicas_converged, "the replicas are equal", DEADLINE_S)
        deliver_late_entries(self.source)
        self.exporter.wait_following()
        self.exporter.cut_over()
        assert_exported(self.source, self.target)


@quick
def test_faults_and_splits(context):
    with Trial(context, context.reference_server(), COMMANDS) as trial:
        trial.run(rounds=3 if context.deep else 1)


def test_newer_servers(context):
    for program in other_servers(context):
        with Trial(context, context.server(program=program), {**COMMANDS, **FIELD_TTLS}) as trial:
            trial.run(rounds=1)
            trial.cluster.kill_all()


def test_documents(context):
    """A second Capstan stands in for a Redis with the JSON module."""
    context.require_deep()
    with Trial(context, context.server(), {**COMMANDS, **FIELD_TTLS, **DOCUMENTS}) as trial:
        trial.run(rounds=1)


def test_json_arrays(context):
    context.require_deep()
    with Trial(context, context.server(), ARRAYS) as trial:
        trial.run(rounds=1)


def test_writes_during_the_copy(context):
    """Short runs, so that later writes do not cover up a mistake. Every second one starts from an import."""
    context.require_capstan()
    source, target = context.server({"bulk-threshold": 64, "shards": 2}), context.reference_server(SOURCE)
    for number in range(20 if context.deep else 2):
        for server in (source, target):
            run_all(server, [["FLUSHALL"], ["FUNCTION", "FLUSH"]])
        fill(target if number % 2 else source)
        if number % 2:
            with following(context, source, target, "--fallback") as importer:
                importer.cut_over()
        writer = Writer(context.random.random(), COMMANDS)
        with Load().client([source], writer.step, pause_s=0.003, timeout=DEADLINE_S) as load:
            with exporting(context, source, target) as exporter:
                load.wait_for_growth(lambda: [writer.accepted], 50, "writes")
                load.stop()
                exporter.cut_over()
        assert_exported(source, target)
