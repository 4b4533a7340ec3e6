"""The cluster map: nodes join and leave, replicas move, and settings change on all nodes."""

import os
import shutil

from testbed.cluster import DEADLINE_S, MOVE_DEADLINE_S, fields, local
from testbed.harness import free_port, wait_for
from testbed.marks import quick
from testbed.nodes.lost_disks import lose_disk, votes
from testbed.nodes.settings import PATIENT
from testbed.nodes.starts import fails_to_start
from testbed.project.admin_tool import until_ok
from testbed.resp import show
from testbed.workloads.mixed_load import MixedLoad

IO_THREADS = 2

KEYS = ["key:%d" % number for number in range(200)]


def fill(cluster, name):
    cluster.retry(name, "CONSISTENCY", "STRONG", "W", "ALL", "MSET", *(word for key in KEYS for word in (key, key)))


def has_all_keys(cluster):
    for name in cluster.members:
        assert cluster.retry(name, "MGET", *KEYS) == KEYS


def refuses(server, reason, *command):
    reply = server.call("CAPSTAN", *command)
    assert reply.is_error and reason in reply.value.decode(), show(reply)


def kill(cluster, name, observer):
    """Kills a node and waits until the observer has noticed."""
    cluster[name].kill()
    log = cluster[observer].log
    wait_for(lambda: log().count("lost the connection to " + name) >= log().count("cluster: connected to " + name),
             "it is lost", DEADLINE_S)


def setting(server, name):
    return server.call("CONFIG", "GET", name).plain()[1].decode().lower()


@quick
def test_from_one_to_three_to_five_to_three_nodes_under_load(context):
    single = context.server({"shards": 4, **PATIENT})
    assert single.call("MSET", *(word for key in KEYS for word in (key, key))).value == b"OK"
    single.kill()
    cluster = context.elastic_cluster(1, {"io-threads": "2", **PATIENT}, first=single)
    interrupted = []

    def crash_during_moves(*names):
        name = context.random.choice(names)
        interrupted.extend(move["phase"] for move in cluster.moves(name))
        cluster[name].crash()

    with MixedLoad(cluster, context.seed) as load:
        for new, seed in (("n2", "n1"), ("n3", "n2"), ("n4", "n1"), ("a5", "n4")):
            load.wait_for_more()
            cluster.join(new, seed)
            crash_during_moves(*cluster.members)
            if len(cluster.members) % 2:
                cluster.wait_for_moves()
        for old in ("n1", "n2", "n3"):
            if old == "n3":
                cluster.join("n6", "a5")
            load.wait_for_more()
            cluster.retry("n4", "CAPSTAN", "LEAVE", old)
            crash_during_moves("n4", "a5")
            gone = cluster.left(old)
        assert all(sorted(shard["voters"]) == ["a5", "n4", "n6"] for shard in cluster.wait_for_moves())
        load.wait_for_more()
    load.check()
    has_all_keys(cluster)
    assert [node["id"] for node in cluster.map("n6")["nodes"]] == [3, 4, 5]
    fails_to_start(gone, "n3 was removed from the cluster")
    context.note("%d STRONG operations; moves at the crashes: %s" % (len(load.history), sorted(set(interrupted))))


def test_a_single_node_that_lost_its_journal_tail_becomes_a_cluster(context):
    """Its data names several logs."""
    single = context.server({"journal-damage": "truncate"})
    for member in "abc":
        single.call("INCR", "counter")
        single.call("SADD", "set", member)
        single.terminate()
        shutil.rmtree(single.directory + "/journal")
        single.start()
    single.terminate()
    del single.directives["journal-damage"]
    cluster = context.elastic_cluster(1, PATIENT, first=single)
    cluster.join("n2", "n1")
    cluster.wait_for_moves()
    assert cluster.retry("n2", *local("INCR", "counter")) == 4
    cluster.retry("n2", "SREM", "set", "a")
    until_ok(context, cluster["n1"], "leave", "n1")
    cluster.left("n1")
    cluster["n2"].crash()
    assert cluster.retry("n2", "GET", "counter") == "4"
    assert sorted(cluster.retry("n2", "SMEMBERS", "set")) == ["b", "c"]


def test_the_first_node_of_a_grown_cluster_creates_no_second_one(context):
    cluster = context.elastic_cluster(1, PATIENT, shards=1)
    first = cluster["n1"]
    assert not os.path.exists(first.directory + "/new-cluster")
    for name in ("n2", "n3"):
        cluster.join(name, "n1")
    cluster.wait_for_moves()
    cluster.retry("n1", "SET", "lock", "mine")
    lose_disk(first)
    for daemonize in ("yes", "no", "no"):  # a supervisor repeats the start
        first.directives["daemonize"] = daemonize
        fails_to_start(first, "add `cluster join HOST:PORT`")
    first.lines.append("join " + cluster["n2"].address())
    first.start()
    assert cluster.retry("n1", "GET", "lock") == "mine"
    wait_for(lambda: votes(first), "n1 votes again", DEADLINE_S)


def test_move_rebalance_and_the_number_of_replicas(context):
    cluster = context.elastic_cluster(4, PATIENT, shards=2)
    fill(cluster, "n1")
    ring = cluster.wait_for_moves()[0]["replicas"]
    (spare,) = set(cluster.members) - set(ring)
    refuses(cluster["n1"], "no such shard", "MOVE", 2, ring[0], spare)
    refuses(cluster["n1"], "has no replica", "MOVE", 0, spare, ring[0])
    refuses(cluster["n1"], "already has", "MOVE", 0, ring[0], ring[1])
    refuses(cluster["n1"], "no node n9", "LEAVE", "n9")
    refuses(cluster["n1"], "syntax", "LEAVE", "n2", "NOW")
    cluster.retry(spare, "CAPSTAN", "MOVE", 0, ring[0], spare)
    assert cluster.wait_for_moves()[0]["replicas"] == [spare, *ring[1:]]
    wait_for(lambda: "is deleted here" in cluster[ring[0]].log(), "the old replica is deleted", DEADLINE_S)
    until_ok(context, cluster["n1"], "rebalance")
    assert cluster.wait_for_moves()[0]["replicas"] == ring
    for count in (1, 4):
        cluster.retry("n2", "CAPSTAN", "CONFIG", "SET", "replicas", count)
        assert [len(shard["voters"]) for shard in cluster.wait_for_moves()] == [count] * 2
        has_all_keys(cluster)
    cluster.kill_all()
    cluster[spare].start()
    assert cluster.retry(spare, *local("MGET", *KEYS)) == KEYS  # from its stored map, without a majority


def test_a_dead_node_is_replaced(context):
    cluster = context.elastic_cluster(3, PATIENT, "name orders", shards=2)
    fill(cluster, "n1")
    fails_to_start(cluster.joiner("n4", "n1", "secret wrong"), "secret")
    fails_to_start(cluster.joiner("n2", "n1"), "already has a node n2")
    kill(cluster, "n3", "n1")
    refuses(cluster["n1"], "FORCE", "LEAVE", "n3")
    refuses(cluster["n1"], "majority", "LEAVE", "n2", "FORCE")
    cluster.retry("n1", "CAPSTAN", "LEAVE", "n3", "FORCE")
    cluster["n3"].spawn()
    cluster.left("n3")  # it finds out that it was removed
    replacement = cluster.join("n3", "n2")
    assert [len(shard["voters"]) for shard in cluster.wait_for_moves()] == [3, 3]
    for server in (replacement, cluster["n1"]):  # one has `cluster join`, the other an outdated node list
        server.kill()
        shutil.rmtree(server.directory)
        earlier = len(server.log())
        server.start(MOVE_DEADLINE_S)
        wait_for(lambda: "this node votes" in server.log()[earlier:], "the new disk votes", MOVE_DEADLINE_S)
        fill(cluster, "n2")
    cluster.members.pop("n2").kill()
    has_all_keys(cluster)


def test_a_member_restarts_at_another_address(context):
    cluster = context.elastic_cluster(1, PATIENT, shards=1)
    before = cluster.join("n2", "n1")
    cluster.wait_for_moves()
    before.kill()
    moved = cluster.members["n2"] = cluster.joiner("n2", "n1")
    moved.directory = before.directory
    moved.start()
    wait_for(lambda: cluster.map("n1")["nodes"][1]["address"] == "127.0.0.1:%d" % moved.port, "the map has it",
             MOVE_DEADLINE_S, 0.1)
    fill(cluster, "n1")


def test_a_leaving_node_delivers_its_hints_first(context):
    cluster = context.elastic_cluster(3, PATIENT, "replicas 1", shards=8)
    shards = cluster.wait_for_moves()
    (keeper,) = shards[0]["replicas"]
    shard = next(each for each in shards if each["replicas"] != [keeper])
    (home,) = shard["replicas"]
    (leaver,) = set(cluster.members) - {keeper, home}
    key = next(key for key in KEYS if cluster.retry(home, "CLUSTER", "KEYSLOT", key) // 2048 == shard["shard"])
    for each in shards:
        if each["replicas"] == [leaver]:
            cluster.retry(keeper, "CAPSTAN", "MOVE", each["shard"], leaver, keeper)
    cluster.wait_for_moves()
    kill(cluster, home, leaver)
    cluster.retry(leaver, "CONSISTENCY", "EVENTUAL", "SET", key, "hinted")
    cluster.retry(keeper, "CAPSTAN", "LEAVE", leaver)
    assert cluster.retry(leaver, "CAPSTAN", "HINTS")
    assert [node["state"] for node in cluster.map(keeper)["nodes"] if node["name"] == leaver] == ["leaving"]
    cluster[home].start()
    cluster.left(leaver)
    assert cluster.retry(keeper, "GET", key) == "hinted"


def replace_all_members_while_a_node_holds_a_hint(context):
    """Returns the cluster, with n3 as its only running member, and the name of the stopped node."""
    cluster = context.elastic_cluster(2, PATIENT, "replicas 1", shards=1)
    (home,) = cluster.wait_for_moves()[0]["replicas"]
    (holder,) = set(cluster.members) - {home}
    kill(cluster, home, holder)
    cluster.retry(holder, "CONSISTENCY", "EVENTUAL", "SET", "key", "hinted")
    assert cluster[holder].terminate() == 0
    cluster[home].start()
    cluster.join("n3", home)
    cluster.retry(home, "CAPSTAN", "MOVE", 0, home, "n3")
    cluster.retry(home, "CAPSTAN", "LEAVE", home)
    cluster.left(home)
    assert cluster.retry("n3", "GET", "key") is None
    return cluster, holder


def expect_hint_delivered(cluster, holder):
    wait_for(lambda: cluster.retry("n3", "GET", "key") == "hinted", "the hint is delivered", MOVE_DEADLINE_S)
    wait_for(lambda: not cluster.retry(holder, "CAPSTAN", "HINTS"), "the hint is deleted", MOVE_DEADLINE_S)
    cluster.wait_for_moves()


def test_a_node_finds_the_new_members_by_its_join_lines(context):
    """It has a new address as well, so that they cannot find it."""
    cluster, holder = replace_all_members_while_a_node_holds_a_hint(context)
    moved = cluster[holder]
    moved.port, moved.peer_port = free_port(), free_port()
    moved.lines = [line for line in moved.lines if not line.startswith("node " + holder)]
    moved.lines += ["node %s %s" % (holder, moved.address()), "join " + cluster["n3"].address()]
    moved.start()
    expect_hint_delivered(cluster, holder)


def test_the_new_members_find_a_node_that_knows_none_of_them(context):
    cluster, holder = replace_all_members_while_a_node_holds_a_hint(context)
    cluster[holder].start()
    expect_hint_delivered(cluster, holder)


def test_cluster_wide_settings(context):
    cluster = context.elastic_cluster(3, PATIENT, shards=1)
    refuses(cluster["n1"], "not a cluster-wide setting", "CONFIG", "SET", "port", 1)
    refuses(cluster["n1"], "consistency", "CONFIG", "SET", "sloppy", "no", "consistency", "sometimes")
    refuses(cluster["n1"], "no number", "CONFIG", "SET", "replicas", 0)
    refuses(cluster["n1"], "no node is in data centre mars", "CONFIG", "SET", "voter-dcs", "mars")
    refuses(context.server(), "single node", "CONFIG", "SET", "sloppy", "no")
    cluster["n3"].kill()
    cluster.retry("n1", "CAPSTAN", "CONFIG", "SET", "consistency", "local", "eventual-write-quorum", "ALL")
    cluster.retry("n1", "CONSISTENCY", "STRONG", "FLUSHALL")
    cluster["n3"].start()
    cluster.join("n4", "n3")
    for server in cluster.nodes:
        wait_for(lambda: setting(server, "consistency") == "local", "the setting arrives", DEADLINE_S)
    cluster.retry("n2", "CONFIG", "SET", "consistency", "eventual")
    cluster.retry("n2", "CAPSTAN", "CONFIG", "SET", "resolve", "score:* max")
    cluster.retry("n2", "CAPSTAN", "CONFIG", "UNSET", "eventual-write-quorum")
    assert (setting(cluster["n1"], "consistency"), setting(cluster["n2"], "consistency")) == ("local", "eventual")
    cluster.kill_all()
    alone = cluster["n2"].start()
    assert (setting(alone, "consistency"), setting(alone, "eventual-write-quorum")) == ("local", "quorum")
    assert "max" in setting(alone, "resolve")
    stored = fields(cluster.retry("n2", "CAPSTAN", "CONFIG", "GET", "*"))
    assert stored == {"consistency": "local", "replicas": "3", "resolve": "score:* max"}
    cluster.retry("n2", "CONFIG", "SET", "strong-timeout", 100)
    refuses(alone, "CLUSTERDOWN", "CONFIG", "SET", "sloppy", "no")


def test_two_data_centres(context):
    policy = ("replicas east 2 west 1", "voter-dcs east", "leader-zone east/b")
    cluster = context.elastic_cluster(4, PATIENT, *policy, shards=3, zones=["east/a", "east/b", "west/a", "west/b"])
    for shard in cluster.wait_for_moves():
        assert sorted(shard["voters"]) == ["n1", "n2"] and len(shard["replicas"]) == 3, shard

    def leaders():
        return {fields(shard)["leader"] for shard in cluster.retry("n1", "CAPSTAN", "SHARDS")}

    wait_for(lambda: leaders() == {"n2"}, "the preferred zone leads", MOVE_DEADLINE_S, 0.1)
    fill(cluster, "n4")
    refuses(cluster["n1"], "is neither a voter nor the zone of one", "CONFIG", "SET", "voter-dcs", "west")
    cluster.retry("n3", "CAPSTAN", "CONFIG", "SET", "replicas", "east 2 west 2",
                  "voter-dcs", "west", "leader-zone", "")
    assert all(sorted(shard["voters"]) == ["n3", "n4"] for shard in cluster.wait_for_moves())
    for name in ("n1", "n2"):
        cluster.members.pop(name).kill()
    has_all_keys(cluster)
    cluster.retry("n3", "CONSISTENCY", "EVENTUAL", "W", "LOCAL_QUORUM", "SET", "k", "v")
    assert cluster["n3"].call("CONSISTENCY", "STRONG", "W", 3, "TIMEOUT", 500, "SET", "k", "v").is_error


def test_force_new_cluster(context):
    cluster = context.elastic_cluster(3, PATIENT, shards=2)
    fill(cluster, "n1")
    cluster.kill_all()
    survivor = cluster["n3"]
    survivor.directives["force-new-cluster"] = []
    survivor.start()
    del survivor.directives["force-new-cluster"]
    assert "may be lost" in survivor.log() and "n1 is removed" in survivor.log()
    cluster.retry("n3", "SET", "after", "1")
    for name in ("n1", "n2"):
        cluster[name].spawn()
    fenced = {name: cluster.left(name) for name in ("n1", "n2")}
    survivor.crash()
    for name, server in fenced.items():
        shutil.rmtree(server.directory)
        cluster.members[name] = server.start()
    assert [len(shard["voters"]) for shard in cluster.wait_for_moves()] == [3, 3]
    cluster.members.pop("n3").kill()
    has_all_keys(cluster)
    assert cluster.retry("n1", "GET", "after") == "1"


def test_an_old_majority_cannot_return_under_names_that_were_reused(context):
    cluster = context.elastic_cluster(3, PATIENT, shards=1)
    fill(cluster, "n1")
    survivor = cluster["n3"]
    survivor.kill()
    cluster.retry("n1", "SET", KEYS[0], "diverged")
    old = [cluster.members.pop(name) for name in ("n1", "n2")]
    for server in old:
        server.kill()
    survivor.directives["force-new-cluster"] = []
    survivor.start()
    for name in ("n1", "n2"):
        cluster.join(name, "n3")
    for server in old:
        server.spawn()
    assert [server.wait_exit(MOVE_DEADLINE_S) for server in old] == [0, 0]
    survivor.kill()
    fails_to_start(survivor, "the previous start had this flag too")
    del survivor.directives["force-new-cluster"]
    survivor.start()
    cluster.wait_for_moves()
    has_all_keys(cluster)


def test_force_new_cluster_with_two_survivors(context):
    cluster = context.elastic_cluster(5, PATIENT, "replicas 2", shards=8)
    fill(cluster, "n1")
    kept = [bool({"n1", "n2"} & set(shard["replicas"])) for shard in cluster.wait_for_moves()]
    assert any(kept) and not all(kept)
    for name in ("n3", "n4", "n5"):
        cluster.members.pop(name).kill()
    survivor = cluster["n1"]
    survivor.kill()
    survivor.directives["force-new-cluster"] = []
    fails_to_start(survivor, "Name all surviving nodes")
    survivor.directives["force-new-cluster=n1,n2"] = survivor.directives.pop("force-new-cluster")
    assert "all data is lost in shards" in survivor.start().log()
    assert all(sorted(shard["voters"]) == ["n1", "n2"] for shard in cluster.wait_for_moves())
    expected = [key if kept[cluster.retry("n1", "CLUSTER", "KEYSLOT", key) // 2048] else None for key in KEYS]
    assert cluster.retry("n2", "MGET", *KEYS) == expected
    fill(cluster, "n2")
