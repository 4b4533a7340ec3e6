"""SENTINEL beside a real Redis Sentinel, the sentinel port, and sentinel.conf lines."""

import os
import re

import pytest
from redis.sentinel import Sentinel

from testbed.clients.client_ports import SENTINEL, call, cluster_with_ports, connect, fields, settle
from testbed.clients.node_programs import NODE, install_node_packages
from testbed.cluster import DEADLINE_S
from testbed.harness import ServerFailed, free_port, info, wait_for
from testbed.marks import quick
from testbed.paths import ROOT
from testbed.programs import output_of
from testbed.project.manual_examples import code_blocks
from compare.normalise import equal
from compare.versions import in_older_words

IO_THREADS = 2

NAME = "capstan"
OF_A_MASTER = ("MASTER", "REPLICAS", "SLAVES", "SENTINELS", "GET-MASTER-ADDR-BY-NAME", "CKQUORUM", "FAILOVER")

shared = {}


def setup(context):
    if not context.is_redis:
        shared["cluster"] = cluster_with_ports(context, {"io-threads": 2})


def settled(context):
    context.require_capstan()
    return shared["cluster"], settle(shared["cluster"])[0]


def configured(server, text):
    server.config_file = os.path.join(server.root, "sentinel.conf")
    with open(server.config_file, "w", encoding="utf-8") as file:
        file.write(text)
    return server


def real_sentinel(context, nodes):
    """One of so many sentinels, which watch as many redis-servers and know of all of them."""
    master = context.reference_server({"repl-diskless-sync-delay": 0})
    replicas = [context.reference_server({"replicaof": [master.host, master.port]}) for _ in range(nodes - 1)]
    wait_for(lambda: all(b"link_status:up" in each.call("INFO").value for each in replicas), "replicas", DEADLINE_S)
    line = "sentinel monitor %s 127.0.0.1 %d %d\n" % (NAME, master.port, nodes // 2 + 1)
    for _ in range(nodes):
        sentinel = configured(context.reference_server({"sentinel": []}, start=False), line).start()

    def knows_all():
        replies = [sentinel.call("SENTINEL", *words) for words in (["MASTERS"], ["SLAVES", NAME], ["SENTINELS", NAME])]
        rows = [fields(row) for reply in replies for row in reply.plain()]
        return len(rows) == 2 * nodes - 1 and all(row["runid"] and b"," not in row["flags"] for row in rows)

    wait_for(knows_all, "the sentinel has found the others", 60.0, 0.1)
    return sentinel


def without_figures(reply):
    return re.sub(rb"\$\d+\r\n([0-9a-f]{40}|[0-9.:]+)\r\n", b"$figure\r\n", reply.raw)


def compare(node, reference):
    lines = ["", "nothing", "MASTERS", "MASTERS x", "MYID", "MYID x", "HELP x"]
    lines += [word + rest for word in OF_A_MASTER for rest in ("", " unknown", " CAPSTAN", " a b", " " + NAME)]
    lines += ["CONFIG", "CONFIG GET nothing", "CONFIG GET Announce-[ip]*", "CONFIG GET sentinel-*"]
    lines.remove("FAILOVER " + NAME)
    for protocol in (2, 3):
        with reference.connect(protocol) as theirs, connect(node, SENTINEL, protocol) as ours:
            with node.connect(protocol) as plain:
                for line in lines:
                    got = [without_figures(each.call("SENTINEL", *line.split())) for each in (theirs, ours, plain)]
                    assert got[0] == got[1] == got[2], line
            for line in ("ROLE", "PING", "GET k", "CONFIG GET port", "MULTI"):
                got = [each.call(*line.split()).raw for each in (ours, theirs)]
                assert got[0] == in_older_words(reference, got[1]), got
            assert equal(*[each.call("COMMAND", "INFO", "sentinel|failover") for each in (ours, theirs)], ["deep"])
            assert equal(ours.call("SENTINEL", "HELP"), theirs.call("SENTINEL", "HELP"), ["type"])
            hellos = [{**fields(each.call("HELLO").plain()), "id": 0, "version": 0} for each in (ours, theirs)]
            assert hellos[0] == hellos[1]
            lines_of_note = re.compile(rb"(?m)^(?:# |redis_mode|sentinel_).*")
            texts = ours.call("INFO").value, in_older_words(reference, theirs.call("INFO").value)
            titles = [lines_of_note.findall(text) for text in texts]
            assert titles[0] == titles[1], titles
    counts = [fields(each.call("SENTINEL", "MASTER", NAME).plain()) for each in (node, reference)]
    assert all(counts[0][name] == counts[1][name] for name in ("num-slaves", "num-other-sentinels", "quorum"))


def address(node):
    return [node.host.encode(), b"%d" % node.port]


def master_of(node):
    return call(node, SENTINEL, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", NAME).plain()


@quick
def test_replies_of_one_node(context):
    context.require_capstan()
    server, reference = context.server({SENTINEL: free_port()}), real_sentinel(context, 1)
    compare(server, reference)
    assert master_of(server) == address(server)
    assert server.call("SENTINEL", "FAILOVER", NAME).raw == reference.call("SENTINEL", "FAILOVER", NAME).raw


def test_config_get_and_the_names_of_valkey(context):
    context.require_capstan()
    text = "sentinel announce-ip 127.0.0.2\nsentinel announce-port 7\nsentinel sentinel-pass own\n"
    server = configured(context.server(start=False), text).start()
    server.call("CONFIG", "SET", "loglevel", "warning")
    assert fields(server.call("SENTINEL", "CONFIG", "GET", "loglevel", "*").plain()) == {
        "resolve-hostnames": b"yes", "announce-hostnames": b"yes", "announce-ip": b"127.0.0.2", "announce-port": b"7",
        "sentinel-user": b"", "sentinel-pass": b"(redacted)", "loglevel": b"warning"}
    assert server.call("SENTINEL", "CONFIG", "SET", "loglevel", "debug").is_error
    for new, old, *rest in (("PRIMARIES", "MASTERS"), ("PRIMARY", "MASTER", NAME),
                            ("GET-PRIMARY-ADDR-BY-NAME", "GET-MASTER-ADDR-BY-NAME", NAME)):
        assert server.call("SENTINEL", new, *rest).raw == server.call("SENTINEL", old, *rest).raw


def test_replies_of_a_cluster(context):
    cluster, leader = settled(context)
    reference = real_sentinel(context, 3)
    for node in cluster.nodes:
        compare(node, reference)
        assert master_of(node) == address(leader)
        replicas = map(fields, node.call("SENTINEL", "REPLICAS", NAME).plain())
        assert [[row["ip"], row["port"]] for row in replicas] == [address(each) for each in cluster.others(leader)]
        others = map(fields, call(node, SENTINEL, "SENTINEL", "SENTINELS", NAME).plain())
        assert [int(row["port"]) for row in others] == [each.directives[SENTINEL] for each in cluster.others(node)]


def test_server_commands_through_a_follower(context):
    cluster, leader = settled(context)
    lines = ("LOLWUT VERSION 1", "LOLWUT VERSION x", "BGREWRITEAOF")
    for protocol, follower in zip((2, 3), cluster.others(leader)):
        with follower.connect(protocol) as ours, context.reference_server().connect(protocol) as theirs:
            assert b"ReJSON" in ours.call("MODULE", "LIST").raw
            for line in lines:
                assert equal(ours.call(*line.split()), theirs.call(*line.split()), ["version"]), line
            wait_for(lambda: info(ours, "persistence")["aof_rewrites"] == "1", "the rewrite ends", DEADLINE_S)


def test_failover_and_loss_of_the_majority(context):
    """Last on the shared cluster, which it destroys."""
    cluster, old = settled(context)
    listeners = [connect(node, SENTINEL) for node in cluster.nodes] + [node.connect() for node in cluster.nodes]
    for listener in listeners:
        listener.call("SUBSCRIBE", "+switch-master")
    assert call(cluster.others(old)[1], SENTINEL, "SENTINEL", "FAILOVER", NAME).value == b"OK"
    (message,) = {listener.read().plain()[2] for listener in listeners}
    (new,) = [node for node in cluster.others(old) if address(node) == message.split()[3:]]
    assert message.split()[:3] == [NAME.encode(), *address(old)]
    for _ in range(100):
        cluster.insist(old, "INCR", "n")
        assert master_of(old) == address(new)
    new.kill()
    assert listeners[cluster.nodes.index(old)].read().plain()[2].split()[1:3] == address(new)
    for listener in listeners:
        listener.close()
    cluster.others(old, new)[0].kill()
    wait_for(lambda: old.call("SENTINEL", "CKQUORUM", NAME).value.startswith(b"NOQUORUM 1 "), "no quorum", DEADLINE_S)
    wait_for(lambda: b"s_down,master" in old.call("SENTINEL", "MASTERS").raw, "the master is down", DEADLINE_S)
    assert old.call("SENTINEL", "FAILOVER", NAME).value.startswith(b"NOGOODSLAVE")


SENTINEL_CONF = """
sentinel monitor orders 127.0.0.1 6379 1
sentinel down-after-milliseconds orders 4321
sentinel auth-pass orders "two words"
sentinel parallel-syncs orders 1
SENTINEL resolve-hostnames no
sentinel known-replica orders 127.0.0.1 6380
sentinel known-sentinel orders 127.0.0.1 26380 0c52df297f16588210be66be3d9cef7203bc6083
"""


def test_sentinel_conf_lines(context):
    context.require_capstan()
    server = configured(context.server({SENTINEL: free_port()}, start=False), SENTINEL_CONF).start()
    assert "): parallel-syncs, resolve-hostnames, known-replica, known-sentinel\n" in server.log()
    for _ in range(2):
        assert server.call("GET", "k").value.startswith(b"NOAUTH")
        master = Sentinel([(server.host, server.directives[SENTINEL])]).master_for("orders", password="two words")
        assert master.config_get("stall-timeout") == {"stall-timeout": "4321"} and master.config_rewrite()
        server.restart()
    with connect(server, SENTINEL) as client, server.connect() as publisher:
        for line in ("SHUTDOWN", "CLIENT KILL TYPE normal", "CLIENT LIST", "CONSISTENCY LOCAL GET k", "PUBLISH a b"):
            assert client.call(*line.split()).value.startswith(b"ERR unknown"), line
        assert client.call("INFO", "keyspace").value == b""
        client.call("PSUBSCRIBE", "*")
        assert publisher.pipeline([("AUTH", "two words"), ("PUBLISH", "private", "text")])[1].value == 0


def test_passwords_of_the_sentinel_port(context):
    context.require_capstan()
    for more, right, wrong in (({}, "data", "own"), ({"sentinel": "sentinel-pass own"}, "own", "data")):
        with connect(context.server({SENTINEL: free_port(), "requirepass": "data", **more}), SENTINEL) as client:
            replies = client.pipeline([("ROLE",), ("AUTH", wrong), ("AUTH", right), ("ROLE",)])
            assert [reply.is_error for reply in replies] == [True, True, False, False]


def test_wrong_lines_stop_the_start(context):
    context.require_capstan()
    for text, error in (
        ("sentinel nothing 1", "conf:1: sentinel: unknown option"),
        ("sentinel monitor m 127.0.0.1 6379", "wrong number of arguments"),
        ("sentinel monitor m 127.0.0.1 70000 2", "the port must be"),
        ('sentinel monitor "a\\r\\nb" 127.0.0.1 6379 2', "printable ASCII"),
        ("sentinel auth-pass a x\nsentinel auth-pass b x", "conf:2: sentinel: a cluster has one master name"),
        ("sentinel down-after-milliseconds m soon", "sentinel down-after-milliseconds: "),
        ("sentinel-port {0}\nredirect-port {0}".format(free_port()), "must differ"),
    ):
        with pytest.raises(ServerFailed, match=error):
            configured(context.server(start=False), text).start()


def test_the_shipped_example(context):
    context.require_capstan()
    servers = [context.server({SENTINEL: free_port(), "redirect-port": free_port()}, start=False) for _ in range(3)]
    places = ["127.0.0.1:%d cluster-port %d" % (server.port, free_port()) for server in servers]
    for number, server in enumerate(servers, 1):
        with open(os.path.join(ROOT, "conf/sentinel/n%d.conf" % number), encoding="utf-8") as file:
            configured(server, re.sub(r"127.0.0.1:700(\d)", lambda found: places[int(found[1]) - 1], file.read()))
        assert "no effect" not in server.start().log()

    def names_a_leader():
        master = fields(call(servers[0], SENTINEL, "SENTINEL", "MASTER", "mymaster").plain())
        return master["flags"] == b"master" and int(master["port"]) in [server.port for server in servers]

    wait_for(names_a_leader, "mymaster is one of the nodes", DEADLINE_S)
    (snippet,) = [block for block in code_blocks("docs/guide/clients.md", "python") if "Sentinel" in block]
    ports = str([server.directives[SENTINEL] for server in servers])
    exec(snippet.replace("(26379, 26380, 26381)", ports), {})
    assert servers[0].call("GETDEL", "greeting").value == b"hello"
    install_node_packages()
    (snippet,) = [block for block in code_blocks("docs/guide/clients.md", "js") if "sentinels" in block]
    program = f'import Redis from "ioredis"; {snippet.replace("[26379, 26380, 26381]", ports)} process.exit(0);'
    output_of(["node", "--input-type=module"], input=program, cwd=NODE)
    assert servers[0].call("GET", "greeting").value == b"hello"
