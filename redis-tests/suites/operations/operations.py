"""The actions of operations.table that the simulator lacks, on real processes beside all request shapes."""

import functools
import itertools
import pathlib

from testbed.backup.backup_tools import address, succeed
from testbed.backup.standby_links import catch_up, link
from testbed.cluster import CALM, SECRET, error_word, strong, wait_until_right
from testbed.harness import wait_for
from testbed.load import Load
from testbed.marks import quick_among
from testbed.migration.export_tools import exporting
from testbed.migration.import_tools import SOURCE, following
from testbed.security.cluster_secrets import reload, secret_file, wait_until_retired
from testbed.workloads.shape_load import BULK_THRESHOLD, TABLE, USER, ShapeLoad

IO_THREADS = 2

ACTIONS = [action for action in TABLE["action"] if action.all("real")]
DIRECTIVES = {"shards": 3, "bulk-threshold": BULK_THRESHOLD}


@quick_among("export_in_a_cluster")
def tests(_context):
    for action in ACTIONS:
        yield f"{action.name}_in_a_cluster", functools.partial(play, action, True)
        if not action.all("cluster"):
            yield f"{action.name}_on_one_node", functools.partial(play, action, False)


def insist(node, *command):
    def errors():
        reply = node.call(*command)
        return [str(reply)] if reply.is_error else []

    wait_until_right(errors, f"the node accepts {command}")


class Operator:
    """Its methods are the table's keywords and functions."""

    def __init__(self, context, is_cluster):
        context.require_capstan()
        self.context = context
        self.nodes = self.start_cluster() if is_cluster else [context.server({**DIRECTIVES, "io-threads": 2})]
        insist(self.nodes[0], "ACL", "SETUSER", *USER)
        for node in self.nodes:
            insist(node, "AUTH", "app", "any")
        self.load = ShapeLoad(self.nodes, context.seed)
        self.checks = []  # run when the load has stopped

    def start_cluster(self):
        cluster = self.context.elastic_cluster(3, {**CALM, **DIRECTIVES}, start=False)
        for node in cluster.nodes:
            node.lines.remove(SECRET)
            node.directives["cluster-secret-file"] = secret_file(node)
            secret_file(node).write_text("the first secret")
        cluster.launch().wait_for_moves()
        cluster.place_leaders()
        return cluster.nodes

    def any(self, *command):
        insist(self.context.random.choice(self.nodes), *command)

    def each(self, *command):
        for node in self.nodes:
            insist(node, *command)

    def call(self, name):
        getattr(self, name)()

    def erases(self):
        self.load.allow_losses()

    def cut_over_to_redis(self):
        target = self.context.reference_server()
        with exporting(self.context, self.nodes[0], target, "--fence", "--load-percent", 100) as exporter:
            self.load.wait_for_more()
            exporter.cut_over()
        self.checks.append(functools.partial(self.load.check, target, self.load.wait_for_replies()))

    def restore(self):
        place = pathlib.Path(self.nodes[0].root, "backups")
        succeed(self.context, "backup", "--from", address(*self.nodes), "--to", place, "--load-percent", 100)
        self.load.wait_for_more()
        succeed(self.context, "restore", "--from", place, "--to", address(*self.nodes), "--replace")

    def import_from_redis(self):
        source = self.context.reference_server(SOURCE)
        source.call("SET", "imported", 1)
        with following(self.context, self.nodes[0], source, "--force") as importer:
            importer.cut_over()
        assert self.nodes[-1].call("GET", "imported").value == b"1"

    def switch_over_and_back(self):
        first, second = self.nodes[0], self.context.server({"shards": 2})

        def lost_writes():
            try:
                self.load.check(second, sent)
            except AssertionError as failure:
                return [str(failure)]
            return []

        with link(self.context, self.nodes, [second]) as tool:
            catch_up(tool, first, second)
            insist(first, "CAPSTAN", "DEMOTE", "FENCE")
            self.load.wait_for_growth(lambda: [self.load.refused], 200, "refused requests")
            sent = self.load.wait_for_replies()
            wait_until_right(lost_writes, "the standby has all writes")
            insist(second, "CAPSTAN", "PROMOTE")
        insist(first, "CAPSTAN", "DEMOTE")
        with link(self.context, [second], self.nodes) as tool:
            catch_up(tool, second, first)
            insist(first, "CAPSTAN", "PROMOTE")

    def change_secret(self):
        for node in self.nodes:
            reload(node, "the second secret")
        wait_until_retired(*self.nodes)

    def restart(self):
        for node in self.nodes:
            node.ask("SHUTDOWN") if len(self.nodes) > 1 else node.terminate()
            assert node.wait_exit() == 0
            node.start()
            wait_for(lambda: not node.call("CONSISTENCY", "STRONG", "W", "ALL", "SET", "probe", 1).is_error,
                     "all replicas take a write", 60)

    def wait_for_weak_writes(self):
        for node in self.nodes:
            with node.connect() as client:
                for tag in range(8):
                    client.call("CONSISTENCY", "LOCAL", "INCR", f"{{{tag}}}last")
                assert client.call("WAITSETTLED", 30_000).value == 1


def play(action, is_cluster, context):
    operator = Operator(context, is_cluster)
    with operator.load as load:
        load.wait_for_more()
        for keyword, *words in action.lines:
            if keyword not in ("real", "cluster", "covers"):
                getattr(operator, keyword)(*words)
        load.wait_for_more()
    operator.wait_for_weak_writes()
    load.check(operator.nodes[-1])
    for check in operator.checks:
        check()


def test_a_demotion_waits_for_a_bulk_write_and_gives_up_cleanly(context):
    context.require_capstan()
    directives = {**DIRECTIVES, "shards": 1, "enable-debug-command": "yes"}
    for node in (context.server(directives), context.cluster(3, {**CALM, **directives}).settle()):
        with node.connect() as client:
            commands = [("DEBUG", "SET-BULK-APPLY", 0), ("RPUSH", "a", *range(40)), ("RENAME", "a", "b"),
                        strong(50, "CAPSTAN", "DEMOTE", "FENCE"), ("SET", "k", 1)]
            assert [error_word(client.call(*command)) for command in commands] == ["", "", "", "TRYAGAIN", ""]
            client.send("CAPSTAN", "DEMOTE", "FENCE")
            wait_for(lambda: error_word(node.call("SET", "k", 2)) == "READONLY", "the shard refuses writes")
            node.call("DEBUG", "SET-BULK-APPLY", 1)
            assert (client.read().value, client.call("LLEN", "b").value) == (b"OK", 40)


def test_a_rename_across_shards_removes_its_source_whenever_bulk_threshold_changes(context):
    context.require_capstan()
    server = context.server({"shards": 2, "io-threads": 2})
    thresholds = itertools.cycle([0, BULK_THRESHOLD])
    with Load().client([server], lambda admin: admin.call("CONFIG", "SET", "bulk-threshold", next(thresholds))):
        with server.connect() as client:
            client.call("RPUSH", "{a}", *range(40))
            for source, destination in [("{a}", "{b}"), ("{b}", "{a}")] * 150:
                replies = client.pipeline([("RENAME", source, destination), ("EXISTS", source), ("LLEN", destination)])
                assert [reply.value for reply in replies] == [b"OK", 0, 40]


def test_a_request_that_all_its_shards_refuse_keeps_its_other_replies(context):
    context.require_capstan()
    server = context.server({"shards": 2})
    server.call("MSET", "{a}", 1, "{b}", 2)
    script = "return {redis.pcall('SET', KEYS[1], 3).err and 'refused', redis.call('GET', KEYS[2])}"
    with server.connect() as client:
        def transaction():
            return client.pipeline([("MULTI",), ("GET", "{a}"), ("INCR", "{b}"), ("PUBLISH", "news", "x"),
                                    ("CONSISTENCY", "STRONG", "ID", "client", 1, "EXEC")])[-1].value

        def counter():
            return client.pipeline([("MULTI",), ("INCR", "{a}"), ("INCR", "{b}"),
                                    ("CONSISTENCY", "STRONG", "ID", "counter", 1, "EXEC")])[-1]

        client.call("CAPSTAN", "DEMOTE")
        assert client.call("EVAL", script, 2, "{a}", "{b}").plain() == [b"refused", b"2"]
        read, write, _ = transaction()
        assert (read.value, error_word(write)) == (b"1", "READONLY")
        assert "READONLY" in str(counter())
        client.call("CAPSTAN", "PROMOTE")
        assert counter().plain() == [2, 3]
