"""A node with replica-priority 0 leads only if no other replica can."""

from testbed.cluster import CALM, DEADLINE_S, error_word, fields
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.releases.protocol_versions import wait_for_version

IO_THREADS = 2


def configure(node, *pair):
    assert node.call("CONFIG", "SET", *pair).value == b"OK"


def wait_until_known(leader, *last_resorts):
    def priorities():
        replicas = map(fields, leader.call("SENTINEL", "REPLICAS", master).plain())
        return {int(replica["port"]) for replica in replicas if replica["slave-priority"] == "0"}

    master = fields(leader.call("SENTINEL", "MASTERS").plain()[0])["name"]
    wait_for(lambda: priorities() == {node.port for node in last_resorts}, "the leader knows them", DEADLINE_S)
    return master


@quick
def test_it_gives_up_its_shards_until_the_priority_returns(context):
    cluster = context.cluster(directives={**CALM, "shards": 3, "command-scope": "cluster"})
    wait_for_version(cluster)
    cluster.place_leaders()
    node = cluster.wait_for_leader()

    def leaders():
        return [fields(shard)["leader"] for shard in node.call("CAPSTAN", "SHARDS").plain()]

    def others_lead():
        return all(leader and leader != node.name for leader in leaders())

    def handover_is_refused():
        leader = leaders()[0]
        return leader and b"replica-priority 0" in cluster[leader].call("CAPSTAN", "TRANSFER", 0, node.name).value

    configure(node, "replica-priority", 0)
    wait_for(others_lead, "others lead all shards", DEADLINE_S)
    # The leader learns the priority by gossip. Until then it hands over, and gets the shard back.
    wait_for(handover_is_refused, "the leader refuses a handover", DEADLINE_S, 0.2)
    wait_for(others_lead, "others lead all shards again", DEADLINE_S)
    assert cluster.insist(node, "SET", "k", "v").value == b"OK"
    configure(node, "slave-priority", 1)
    cluster.place_leaders()
    wait_for(lambda: node.name in leaders(), "it leads again", DEADLINE_S)


def test_it_leads_when_no_other_can(context):
    cluster = context.cluster(start=False)
    ordinary, *last_resorts = cluster.nodes
    last_resorts[0].directives["replica-priority"] = 0
    last_resorts[1].directives["cluster-replica-no-failover"] = "yes"
    wait_for_version(cluster.start())
    for number, stop in enumerate((ordinary.kill, ordinary.terminate)):
        cluster.wait_for_leader([ordinary])
        master = wait_until_known(ordinary, *last_resorts)
        assert error_word(ordinary.call("SENTINEL", "FAILOVER", master)) == "NOGOODSLAVE"
        cluster.insist(ordinary, "SET", "k", number)
        stop()
        assert cluster.insist(cluster.wait_for_leader(last_resorts), "GET", "k").value == b"%d" % number
        ordinary.start()
    cluster.wait_for_leader([ordinary])


def test_it_takes_over_for_the_repair_of_the_leader(context):
    cluster = context.cluster(directives={**CALM, "enable-debug-command": "yes"})
    wait_for_version(cluster)
    leader = cluster.settle()
    for node in cluster.others(leader):
        configure(node, "replica-priority", 0)
    wait_until_known(leader, *cluster.others(leader))
    cluster.insist(leader, "SET", "k", "v")
    cluster.wait_converged()
    assert leader.call("DEBUG", "DIVERGE", "k").value == b"OK"
    assert not cluster.insist(leader, "CAPSTAN", "REPAIR").is_error
    cluster.wait_converged()
    assert cluster.insist(cluster.wait_for_leader([leader]), "GET", "k").value == b"v"
