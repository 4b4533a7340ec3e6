"""Other features keep working on a node whose replica has moved away, or has come back."""

from testbed.cluster import CALM, DEADLINE_S
from testbed.harness import wait_for
from testbed.marks import quick

LIBRARY = "#!lua name=jobs\nredis.register_function('add', function(k) return redis.call('XADD', k[1], '*', 1, 1) end)"


@quick
def test_a_former_leader_takes_hints_and_gets_its_replica_back(context):
    cluster = context.elastic_cluster(2, CALM, "replicas 1", shards=1)
    (old,) = cluster.wait_for_moves()[0]["replicas"]
    (new,) = set(cluster.members) - {old}
    cluster.retry(old, "FUNCTION", "LOAD", "REPLACE", LIBRARY)
    length = cluster.retry(old, "SCRIPT", "LOAD", "return redis.call('XLEN', KEYS[1])")
    cluster.retry(old, "FCALL", "add", 1, "stream")
    cluster.retry(old, "CAPSTAN", "MOVE", 0, old, new)
    wait_for(lambda: "is deleted here" in cluster[old].log(), "the old replica is deleted", 6 * DEADLINE_S)
    cluster[new].kill()
    cluster.retry(old, "CONSISTENCY", "EVENTUAL", "SET", "k", "hinted")
    cluster[new].start()
    cluster.retry(old, "CAPSTAN", "REBALANCE")
    assert cluster.wait_for_moves()[0]["replicas"] == [old]
    assert cluster.retry(old, "GET", "k") == "hinted"
    cluster.retry(old, "FCALL", "add", 1, "stream")
    assert cluster.retry(old, "EVALSHA", length, 1, "stream") >= 2
