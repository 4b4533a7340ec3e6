"""What nodes say about their roles through kills, a freeze and a handover, beside Redis Cluster and Redis Sentinel.

Each system has one master and two replicas. Capstan's redirect port is compared with Redis Cluster, its sentinel port
with the sentinels, and its plain port with the servers that those watch. The replies are reduced to facts, which call
a node by its present part: master, replica or absent. INTENDED lists all facts that may differ, and they must.
"""

import collections
import re
from typing import NamedTuple

from testbed.clients.client_ports import settle
from testbed.clients.replica_sets import (HOST, MASTER_NAME, SLOTS, Capstan, RedisCluster, RedisSentinel, ask,
                                          cluster_nodes)
from testbed.cluster import NotNow, fields, wait_until_right
from testbed.marks import quick
from testbed.resp import Connection

STEP_DEADLINE_S = 90.0  # Redis may need several rounds of votes

STEPS = (STEADY, REPLICA_KILLED, REPLICA_BACK, MASTER_KILLED, MASTER_BACK, LATER, MASTER_FROZEN, MASTER_THAWED,
         HANDED_OVER) = ("steady", "a replica is killed", "the replica returns", "the master is killed",
                         "the former master returns", "it has been back for some seconds", "the master is frozen",
                         "the former master thaws", "a handover")
MASTER, REPLICA, ABSENT = "master", "replica", "absent"
BOTH = (MASTER, REPLICA)
MASTER_LOST = (MASTER_KILLED, MASTER_FROZEN)
NODE_LOST = (REPLICA_KILLED, *MASTER_LOST)


class Difference(NamedTuple):
    facts: list
    said_by: tuple
    steps: tuple
    redis: str
    capstan: str
    reason: str


INTENDED = [
    Difference(["plain: HELLO role", "cluster: HELLO role"], (REPLICA,), STEPS, "replica", "master",
               "Every node takes writes, so a client must not turn one down for its greeting."),
    Difference(["plain: INFO slave_read_only", "cluster: INFO slave_read_only"], (REPLICA,), STEPS, "1", "0",
               "A follower takes writes too: it forwards them, or runs them itself at a weak level."),
    Difference(["plain: INFO slave_priority", "cluster: INFO slave_priority"], (REPLICA,), STEPS, "100", "None",
               "The field tells sentinels whom to promote. Capstan's nodes elect their leader themselves."),
    Difference(["plain: HELLO mode", "plain: INFO redis_mode"], BOTH, STEPS, "standalone", "cluster",
               "Cluster clients may start from the plain port."),
    Difference(["plain: INFO cluster_enabled"], BOTH, STEPS, "0", "1",
               "Cluster clients may start from the plain port."),
    Difference(["cluster: kind of the ports in ROLE and INFO"], BOTH, STEPS, "cluster", "plain",
               "ROLE and INFO name the plain ports on every port, as released programs expect. CLUSTER names the "
               "redirect ports."),
    Difference(["cluster: SHARDS absent health"], BOTH, NODE_LOST, "fail", "failed",
               "Capstan has the word of Redis' documentation, as released programs expect."),
    Difference(["cluster: NODES absent role"], BOTH, MASTER_LOST, "master", "slave",
               "A leader that was replaced is a follower at once. In Redis it is a master without slots until it "
               "returns."),
    Difference(["cluster: SHARDS absent role"], BOTH, MASTER_LOST, "master", "replica",
               "As in CLUSTER NODES, a leader that was replaced is a follower at once."),
    Difference(["cluster: NODES absent follows"], BOTH, MASTER_LOST, "-", "master",
               "A leader that was replaced follows its successor at once."),
    Difference(["sentinel: REPLICAS absent follows"], BOTH, MASTER_LOST, "other", "master",
               "A sentinel says `?` until the former master has answered INFO. Capstan knows whom it will follow."),
    Difference(["cluster: NODES absent link"], BOTH, (MASTER_FROZEN,), "connected", "disconnected",
               "Redis reports its TCP connection, which the kernel of a frozen process accepts. Capstan reports "
               "whether the node answers."),
    Difference(["sentinel: REPLICAS absent flags"], BOTH, (MASTER_FROZEN,), "s_down,slave", "s_down,slave,disconnected",
               "As in CLUSTER NODES, a node that does not answer is disconnected."),
    Difference(["sentinel: SENTINELS absent flags"], BOTH, (MASTER_FROZEN,), "s_down,sentinel",
               "s_down,sentinel,disconnected", "As in CLUSTER NODES, a node that does not answer is disconnected."),
    Difference(["sentinel: REPLICAS absent master-link-status"], BOTH, (REPLICA_KILLED,), "ok", "err",
               "A sentinel repeats the last INFO of a dead replica. Capstan reports the present state."),
    Difference(["sentinel: REPLICAS absent slave-priority"], BOTH, NODE_LOST, "100", "0",
               "The priority is 0 for a replica that cannot be promoted now."),
    Difference(["cluster: the former master leads again", "sentinel: the former master leads again"], (MASTER,),
               (LATER,), "False", "True",
               "A shard's preferred node gets the leadership back after five seconds, which keeps the load even."),
]


# ---- from replies to facts


class Parts:
    """Names the members of a system by their present parts."""

    def __init__(self, system):
        self.master = system.master()
        self.of_member = {member: MASTER if member is self.master else REPLICA if member.is_up() else ABSENT
                          for member in system.members}

    def at(self, host, port, *kinds):
        """The part of the member that has this address as a port of one of these kinds."""
        for member, part in self.of_member.items():
            if host == HOST and int(port) in [getattr(member, kind) for kind in kinds]:
                return part
        return "other"


def listed(words):
    return ", ".join(sorted(words)) or "none"


def pairs_of(text):
    return dict(re.findall(r"(\w+)=([^,]*)", text))


def info_of(client, *command):
    return dict(line.split(":", 1) for line in ask(client, *command).splitlines() if ":" in line)


def greeting_facts(client):
    hello = fields(ask(client, "HELLO"))
    yield "HELLO role", hello.get("role")
    yield "HELLO mode", hello["mode"]
    yield "INFO redis_mode", info_of(client, "INFO", "server")["redis_mode"]


def replication_facts(client, parts):
    def part(host, port):
        return parts.at(host, port, "plain_port", "cluster_port")

    yield from greeting_facts(client)
    role, info = ask(client, "ROLE"), info_of(client, "INFO", "replication")
    yield "ROLE", role[0]
    if role[0] == "master":
        addresses = [replica[:2] for replica in role[2]]
        yield "ROLE replicas", listed(part(*address) for address in addresses)
    else:
        addresses = [role[1:3]]
        yield "ROLE master", part(*addresses[0])
        yield "ROLE link", role[3]
    for name in ("role", "connected_slaves", "master_link_status", "master_sync_in_progress", "slave_read_only",
                 "slave_priority", "replica_announced", "master_failover_state"):
        yield "INFO " + name, info.get(name)
    if "master_host" in info:
        addresses.append((info["master_host"], info["master_port"]))
        yield "INFO master", part(info["master_host"], info["master_port"])
    replicas = [pairs_of(info[name]) for name in info if re.fullmatch(r"slave\d+", name)]
    yield "INFO replicas", listed(part(each["ip"], each["port"]) for each in replicas)
    addresses += [(each["ip"], each["port"]) for each in replicas]
    kinds = {"plain" if parts.at(*address, "cluster_port") == "other" else "cluster" for address in addresses}
    yield "kind of the ports in ROLE and INFO", listed(kinds)
    yield "INFO states of replicas", listed(each["state"] for each in replicas)
    yield "INFO cluster_enabled", info_of(client, "INFO", "cluster")["cluster_enabled"]


def has_each_slot_once(ranges):
    ranges = sorted(ranges)
    return [first for first, _ in ranges] + [SLOTS] == [0] + [last + 1 for _, last in ranges]


def slot_map_gaps(client):
    """The replies in which some slot has no master, or several."""
    lines, slots = cluster_nodes(client), ask(client, "CLUSTER", "SLOTS")
    shards = [fields(shard) for shard in ask(client, "CLUSTER", "SHARDS")]
    owned = {
        "NODES": (lines, [(int(word.split("-")[0]), int(word.split("-")[-1]))
                          for line in lines if "master" in line[2].split(",") for word in line[8:]]),
        "SLOTS": (slots, [(first, last) for first, last, *nodes in slots if nodes]),
        "SHARDS": (shards, [pair for shard in shards for pair in zip(shard["slots"][::2], shard["slots"][1::2])
                            if any(fields(node)["role"] == "master" for node in shard["nodes"])]),
    }
    return [f"CLUSTER {name}: {reply}" for name, (reply, ranges) in owned.items() if not has_each_slot_once(ranges)]


def cluster_facts(client, parts):
    """Leaves out the two masters that Redis Cluster has only for their votes. They do not own the last slot."""
    def part(host, port):
        return parts.at(host, port, "cluster_port")

    yield from replication_facts(client, parts)
    yield "slot maps with gaps", listed(slot_map_gaps(client))
    info = info_of(client, "CLUSTER", "INFO")
    for name in ("state", "slots_assigned", "slots_ok", "slots_pfail", "slots_fail"):
        yield "CLUSTER INFO " + name, info["cluster_" + name]

    lines = cluster_nodes(client)
    by_id = {line[0]: part(*line[1].split("@")[0].split(":")) for line in lines}
    yield "NODES", listed(name for name in by_id.values() if name != "other")
    yield "NODES myself", listed(by_id[line[0]] for line in lines if "myself" in line[2])
    for line in lines:
        if (name := by_id[line[0]]) != "other":
            flags = set(line[2].split(",")) - {"myself"}
            yield f"NODES {name} role", listed(flags & {"master", "slave"})
            yield f"NODES {name} flags", listed(flags - {"master", "slave"})
            yield f"NODES {name} follows", by_id.get(line[3], line[3])
            yield f"NODES {name} link", line[7]
            yield f"NODES {name} has slots", bool(line[8:])

    for _, last, *nodes in ask(client, "CLUSTER", "SLOTS"):
        if last == SLOTS - 1:
            yield "SLOTS master", part(*nodes[0][:2])
            yield "SLOTS replicas", listed(part(*node[:2]) for node in nodes[1:])

    for shard in map(fields, ask(client, "CLUSTER", "SHARDS")):
        for node in map(fields, shard["nodes"]):
            if (name := part(node["endpoint"], node["port"])) != "other":
                yield f"SHARDS {name} role", node["role"]
                yield f"SHARDS {name} health", node["health"]
                if name != ABSENT:  # the versions of Redis differ in where they list a failed master
                    yield f"SHARDS {name} is listed with the slots", SLOTS - 1 in shard["slots"]


def sentinel_facts(client, parts):
    def part(host, port):
        return parts.at(host, port, "plain_port")

    def rows(subcommand):
        return [fields(row) for row in ask(client, "SENTINEL", subcommand, MASTER_NAME)]

    yield from greeting_facts(client)
    yield "ROLE", ask(client, "ROLE")
    summary = pairs_of(info_of(client, "INFO", "sentinel")["master0"])
    yield "INFO master0", {**summary, "address": part(*summary["address"].split(":"))}
    yield "GET-MASTER-ADDR-BY-NAME", part(*ask(client, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", MASTER_NAME))
    yield "CKQUORUM", ask(client, "SENTINEL", "CKQUORUM", MASTER_NAME)

    master = fields(ask(client, "SENTINEL", "MASTER", MASTER_NAME))
    yield "MASTER", part(master["ip"], master["port"])
    for name in ("flags", "role-reported", "num-slaves", "num-other-sentinels", "quorum"):
        yield "MASTER " + name, master[name]

    replicas = rows("REPLICAS")
    yield "REPLICAS", listed(part(row["ip"], row["port"]) for row in replicas)
    for row in replicas:
        prefix = "REPLICAS %s " % part(row["ip"], row["port"])
        yield prefix + "follows", part(row["master-host"], row["master-port"])
        for name in ("flags", "role-reported", "master-link-status", "slave-priority"):
            yield prefix + name, row[name]

    sentinels = [(parts.at(row["ip"], row["port"], "sentinel_port"), row) for row in rows("SENTINELS")]
    yield "SENTINELS", listed(name for name, _ in sentinels)
    for name, row in sentinels:
        yield f"SENTINELS {name} flags", row["flags"].replace(",master_down", "")  # left over from the last vote


FACTS_BY_PORT = {"plain": replication_facts, "cluster": cluster_facts, "sentinel": sentinel_facts}


def describe(system):
    """Maps (port and fact, part of the node that says it) to the value. Replicas that disagree give several."""
    parts, values = Parts(system), collections.defaultdict(set)
    for member in system.up():
        for kind, facts in FACTS_BY_PORT.items():
            if port := getattr(member, kind + "_port"):
                with Connection(port, HOST) as client:
                    for fact, value in facts(client, parts):
                        values[f"{kind}: {fact}", parts.of_member[member]].add(str(value))
    if system.master() is not parts.master:
        raise NotNow("the master has changed meanwhile")
    return {key: " or ".join(sorted(found)) for key, found in values.items()}


# ---- the comparison


def unnoticed(facts):
    """Until Redis has noticed who is absent and who is back, it is no model."""
    signs = {"cluster: NODES %s flags": "fail", "sentinel: REPLICAS %s flags": "s_down",
             "sentinel: SENTINELS %s flags": "s_down"}
    return [f"Redis has not settled: {fact}, said by the {speaker}, is {value}"
            for (fact, speaker), value in facts.items() for pattern, flag in signs.items()
            for part in (MASTER, REPLICA, ABSENT)
            if fact == pattern % part and (flag in value.split(",")) != (part == ABSENT)]


def complaints(step, redis, capstan):
    intended = {(fact, speaker): (row.redis, row.capstan)
                for row in INTENDED if step in row.steps for fact in row.facts for speaker in row.said_by}
    found = unnoticed(redis)
    for key in sorted(redis.keys() | capstan.keys() | intended.keys()):
        pair = redis.get(key), capstan.get(key)
        text = "%s, said by the %s: Redis has %r, Capstan %r" % (*key, *pair)
        if key in intended and pair != intended[key]:
            found.append("%s, but the table lists %r and %r" % (text, *intended[key]))
        elif key not in intended and pair[0] != pair[1]:
            found.append(text)
    return found


def require_whole_slot_map(member):
    with Connection(member.cluster_port, HOST) as client:
        gaps = slot_map_gaps(client)
    assert not gaps, f"not every slot has one owner at {member.processes[0]}: {gaps}"


def compare(step, capstan, cluster, sentinel, more_facts=lambda: ({}, {})):
    """Waits until Redis has settled and only the intended differences remain. The slot maps must be whole meanwhile."""
    def look():
        for member in capstan.up():
            require_whole_slot_map(member)
        of_redis, of_capstan = more_facts()
        return complaints(step, {**describe(cluster), **describe(sentinel), **of_redis},
                          {**describe(capstan), **of_capstan})

    wait_until_right(look, f"only intended differences remain at the step '{step}'", STEP_DEADLINE_S)


def each_process(members):
    return [process for member in members for process in member.processes]


@quick
def test_the_first_slot_map_after_a_start_is_whole(context):
    context.require_capstan()
    capstan = Capstan(context)
    for member in capstan.members:
        capstan.wait_for_master()
        member.processes[0].crash()
        require_whole_slot_map(member)


def test_kills_a_freeze_and_a_handover(context):
    """The three systems take each step together, so that their waits overlap."""
    context.require_deep()
    context.require_capstan()
    capstan, cluster, sentinel = systems = Capstan(context), RedisCluster(context), RedisSentinel(context)
    compare(STEADY, *systems)

    def kill_and_start(victims, step_away, step_back):
        for process in each_process(victims.values()):
            process.kill()
        compare(step_away, *systems)
        for system in reversed(systems):  # Capstan comes last, so that it is asked just after its start
            system.start(victims[system])
        compare(step_back, *systems)

    kill_and_start({system: system.a_replica() for system in systems}, REPLICA_KILLED, REPLICA_BACK)

    settle(capstan.cluster)
    former = {system: system.wait_for_master() for system in systems}
    kill_and_start(former, MASTER_KILLED, MASTER_BACK)

    def who_leads(of_cluster, of_sentinel):
        return {(kind + ": the former master leads again", MASTER): str(system.master() is former[system])
                for kind, system in (("cluster", of_cluster), ("sentinel", of_sentinel))}

    compare(LATER, *systems, lambda: (who_leads(cluster, sentinel), who_leads(capstan, capstan)))

    frozen = each_process(system.wait_for_master() for system in systems)
    for process in frozen:
        process.pause()
    compare(MASTER_FROZEN, *systems)
    for process in frozen:
        process.resume()
    compare(MASTER_THAWED, *systems)

    for system in systems:
        system.hand_over()
    compare(HANDED_OVER, *systems)
