"""The rows of the table: first each workload alone, then each condition beside a mix of workloads."""
import dataclasses

from everyday_use.clients import FOLLOWER, LEADER, Client, Login
from everyday_use.conditions import AfterCut, Condition, NodeDown, Restarted, SecondSite, SlowDisks
from everyday_use.workloads import (bulk_load, cache, counters, flood, idle_workers, job_queue, page_views, pubsub,
                                    sessions, slow_readers)

STRONG_AT_LEADER = Login("STRONG", LEADER)
STRONG_AT_FOLLOWER = Login("STRONG", FOLLOWER)
EVENTUAL_AT_LEADER = Login("EVENTUAL", LEADER)
EVENTUAL_AT_FOLLOWER = Login("EVENTUAL", FOLLOWER)
LOCAL_AT_LEADER = Login("LOCAL", LEADER)
LOCAL_AT_FOLLOWER = Login("LOCAL", FOLLOWER)
IMPATIENT_AT_FOLLOWER = Login("LOCAL TIMEOUT 500", FOLLOWER)  # turns a wait for other nodes into an error


@dataclasses.dataclass
class Row:
    name: str
    description: str
    clients: list[Client]
    condition: Condition = Condition()
    shards: int = 1


def mix(node: int) -> list[Client]:
    """Every workload but the bulk load, at low rates and at all levels, on one node."""
    strong, eventual, local = (Login(level, node) for level in ("STRONG", "EVENTUAL", "LOCAL"))
    return [*cache(local, rate=100),
            *sessions(strong, size=200, rate=20),
            *job_queue(strong, rate=10),
            *counters(eventual, rate=50),
            *pubsub(local, subscriber=strong, rate=20)]


def local_writers(mb_per_s: float) -> list[Client]:
    return bulk_load(LOCAL_AT_FOLLOWER, mb_per_s, size=10_000) + counters(IMPATIENT_AT_FOLLOWER, rate=50)


ROWS = [
    Row("cache-local", "a LOCAL cache at a follower", cache(LOCAL_AT_FOLLOWER)),
    Row("cache-strong", "a STRONG cache on four shards", cache(STRONG_AT_LEADER), shards=4),
    Row("sessions", "STRONG sessions of 50 kB through a follower", sessions(STRONG_AT_FOLLOWER, size=50_000)),
    Row("job-queue", "a STRONG queue at the leader, with mostly idle workers", job_queue(STRONG_AT_LEADER)),
    Row("idle-workers", "STRONG pops of an empty queue through a follower", idle_workers(STRONG_AT_FOLLOWER)),
    Row("counters", "EVENTUAL counters on four shards", counters(EVENTUAL_AT_FOLLOWER), shards=4),
    Row("bulk-load", "2 MB/s in STRONG MULTIs across four shards", bulk_load(STRONG_AT_FOLLOWER, 2), shards=4),
    Row("pubsub", "messages and `expired` events of EVENTUAL keys, from the leader to a follower",
        pubsub(EVENTUAL_AT_LEADER, subscriber=STRONG_AT_FOLLOWER)),

    Row("quiet", "the mix on four shards", mix(FOLLOWER), shards=4),
    Row("restarted", "the mix at a follower, right after all nodes have restarted", mix(FOLLOWER), Restarted()),
    Row("node-down", "the mix at a follower, in three zones; the other follower stops", mix(FOLLOWER), NodeDown()),
    Row("slow-disks", "the mix and 5 MB/s of LOCAL writes at a follower; the other nodes take 300 ms to sync",
        mix(FOLLOWER) + local_writers(5), SlowDisks(sync_ms=300)),
    Row("thin-link", "4 Mbit/s; the east runs the mix, and the west writes 4 MB/s at LOCAL",
        mix(LEADER) + local_writers(4), SecondSite(mbit=4)),
    Row("thin-link-busy", "20 Mbit/s; the east runs the mix and loads 10 MB/s, and the west writes 1 MB/s at LOCAL",
        mix(LEADER) + bulk_load(STRONG_AT_LEADER, 10, size=10_000, is_timed=False) + local_writers(1),
        SecondSite(mbit=20)),
    Row("thin-link-healed", "20 Mbit/s; a backlog of 10 MB crosses, while the west writes 2 MB/s at LOCAL",
        mix(LEADER) + local_writers(2), AfterCut(mbit=20)),
    Row("slow-readers", "the mix and GETs of 20 kB at the leader, beside two clients that read 100 MB at 25 MB/s",
        mix(LEADER) + page_views(STRONG_AT_LEADER) + slow_readers(STRONG_AT_LEADER)),
    Row("loader-leader", "the mix at the leader, beside an unpaced LOCAL load there",
        mix(LEADER) + flood(LOCAL_AT_LEADER)),
    Row("loader-follower", "the mix at a follower, beside an unpaced LOCAL load there",
        mix(FOLLOWER) + flood(LOCAL_AT_FOLLOWER)),
    # Each counter has a connection of its own, so that one wait does not add to the next.
    Row("loader-remote", "300 Mbit/s; STRONG counters in the west, beside an unpaced LOCAL load there",
        counters(STRONG_AT_FOLLOWER, rate=5, connections=20)
        + bulk_load(LOCAL_AT_FOLLOWER, 30, size=10_000, is_timed=False, is_burst=True), SecondSite(mbit=300)),
]
