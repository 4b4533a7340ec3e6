"""The container entry point, with the arguments, variables, files and probes of the manifests in deploy/."""

import itertools
import signal

from testbed.builds import needs_build
from testbed.containers.container_image import built_image
from testbed.containers.container_specs import SECRETS, Spec, backup_pod, compose_service, image_instruction, server_pod
from testbed.containers.containers import container_engine
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.resp import Connection

KEYS = [b"key:%d" % number for number in range(60)]


def eventually(condition, what):
    return wait_for(condition, what, timeout=180, interval=0.05)


def wait_for_probe(kind, containers):
    for each in containers:
        eventually(lambda: each.passes(kind), f"{each.spec.hostname} passes its {kind} probe")


def fields(row):
    return dict(zip(row[::2], row[1::2]))


def write_keys(container):
    pairs = [word for key in KEYS for word in (key, key)]
    eventually(lambda: container.call("MSET", *pairs).value == b"OK", "the keys are written")


def check_cluster(containers):
    wait_for_probe("readiness", containers)
    for each in containers:
        eventually(lambda: len(each.call("CAPSTAN", "NODES").plain()) == len(containers), "all know the members")
        eventually(lambda: each.call("MGET", *KEYS).plain() == KEYS, each.spec.hostname + " serves the keys")


def form(engine, specs):
    """The names resolve only after all servers have started."""
    containers = [engine.create(spec).start(slot) for slot, spec in enumerate(specs)]
    wait_for_probe("startup", containers)
    assert all(each.passes("liveness") and not each.passes("readiness") for each in containers)
    engine.publish()
    write_keys(containers[0])
    check_cluster(containers)
    return containers


def swap_addresses(engine, containers):
    """Restarts all. At first, each name leads to another node."""
    assert [each.stop() for each in containers] == [0] * len(containers)
    slots = [each.slot for each in containers]
    for each, slot in zip(containers, slots[1:] + slots[:1]):
        each.start(slot)
    wait_for_probe("startup", containers)
    engine.publish()
    check_cluster(containers)


def lose_machine(engine, container, new_slot):
    """The old address goes silent, and the container returns with an empty volume."""
    network = engine.network
    network.cut(network.cuts | {pair for pair in itertools.permutations(network.names, 2) if container.slot in pair})
    container.stop(signal.SIGKILL)
    container.replace_volumes()
    wait_for_probe("startup", [container.start(new_slot)])
    engine.publish()


def wait_for_moves(container):
    eventually(lambda: container.call("CAPSTAN", "MOVES").plain() == [], "the moves end")


@quick
def test_compose_services_form_and_restart(context):
    with container_engine(context) as engine:
        nodes = form(engine, map(compose_service, ("n1", "n2", "n3")))
        assert nodes[0].succeeds("sh", "-c", image_instruction("HEALTHCHECK").split(" CMD ")[1])
        swap_addresses(engine, nodes)
        eventually(lambda: nodes[0].succeeds("capstan-admin", "self-test"), "all levels work through all nodes")
        primary, _ = nodes[0].call("SENTINEL", "get-master-addr-by-name", "capstan").plain()
        assert primary.decode() in [node.host for node in nodes], "the host cannot resolve their names"


def test_a_replaced_pod_is_ready_only_when_the_next_may_stop(context):
    with container_engine(context) as engine:
        pods = form(engine, map(server_pod, range(3)))
        for number in range(40):
            eventually(lambda: pods[1].call("SET", number, "x" * 50000).value == b"OK", "there is more to copy")
        if engine.network.can("rate"):
            engine.network.rate(10)
        lose_machine(engine, pods[0], 3)
        wait_for_probe("readiness", pods)
        pods[1].stop(signal.SIGKILL)
        eventually(lambda: pods[0].call("MGET", *KEYS).plain() == KEYS, "the other two are a majority")


def test_pods_grow_restart_and_are_backed_up(context):
    zones = "abcab"
    with container_engine(context) as engine:
        pods = form(engine, map(server_pod, range(3), zones))
        pods += [engine.create(server_pod(ordinal, zones[ordinal])).start(ordinal) for ordinal in (3, 4)]
        wait_for_probe("startup", pods)
        engine.publish()
        check_cluster(pods)

        def known_zones():
            nodes = map(fields, pods[4].call("CAPSTAN", "NODES").plain())
            return [node[b"zone"] for node in sorted(nodes, key=lambda node: node[b"name"])]

        def zones_of_shards():
            shards = map(fields, fields(pods[4].call("CAPSTAN", "MAP").plain())[b"shards"])
            return {"".join(sorted(zones[int(name[-1:])] for name in shard[b"replicas"])) for shard in shards}

        eventually(lambda: known_zones() == [b"west/" + zone.encode() for zone in zones], "the zones spread")
        wait_for_moves(pods[4])
        eventually(lambda: zones_of_shards() == {"abc"}, "each shard has a replica in each zone")
        swap_addresses(engine, pods)
        for lost, slot in ((pods[0], 5), (pods[3], 6)):
            lose_machine(engine, lost, slot)
            check_cluster(pods)
        engine.publish(capstan=pods[1])
        job = engine.create(backup_pod()).start(7)
        assert job.process.wait() == 0, job.log()
        assert job.succeeds("capstan-admin", "verify", "/backups") and any(job.root.glob("backups/*.manifest"))


def test_a_container_on_its_own(context, image=None):
    with container_engine(context, image) as engine:
        joiner = engine.create(server_pod(3)).start(0)
        eventually(lambda: "cannot resolve capstan-2." in joiner.log(), "it tries to join")
        assert joiner.stop() == 128 + signal.SIGTERM

        command = ["redis-server", "--appendonly", "yes", "--shards", "2"]
        single = engine.create(Spec("one", "one", command, {"CAPSTAN_REQUIREPASS": "x"}, {}, ["/data"]))
        wait_for_probe("readiness", [single.start(1)])
        assert single.succeeds("capstan-admin", "self-test")
        with Connection(6379, single.host) as only:
            assert only.call("AUTH", "x").value == only.call("CONFIG", "SET", "maxclients", 1).value == b"OK"
            assert not single.succeeds("redis-cli", "-e", "PING")
            assert all(single.passes(kind) for kind in ("startup", "liveness", "readiness"))
            assert single.succeeds("sh", "-c", image_instruction("HEALTHCHECK").partition("CMD")[2])
        assert single.stop() == 0
        assert (single.root / "data/shards/1").is_dir()
        single.spec.environment["CLUSTER_INITIAL_NODES"] = "one"
        assert single.start(1).process.wait() == 1 and "needs two or more names" in single.log()


def test_a_pod_answers_to_its_names_and_imports(context):
    spec = server_pod(0)
    del spec.environment["CLUSTER_INITIAL_NODES"], spec.environment["CAPSTAN_CLUSTER_SECRET_FILE"]
    redis = ["env", "redis-server", "--dir", "/data", "--requirepass", SECRETS["password"],
             "--repl-diskless-sync-delay", "0"]
    with container_engine(context) as engine:
        pod = engine.create(spec).start(0)
        source = engine.create(Spec("redis", "redis", redis, {}, {}, ["/data"])).start(1)
        wait_for_probe("readiness", [pod])
        for name in ("capstan", "capstan-nodes", "capstan-0.capstan-nodes"):
            for domain in ("", ".capstan", ".capstan.svc", ".capstan.svc.cluster.local"):
                assert pod.passes("readiness", name + domain), name + domain
        assert not pod.passes("readiness", "capstan.example.com")
        eventually(lambda: "Ready to accept" in source.log(), "Redis starts")
        write_keys(source)
        login = ("--from-pass", SECRETS["password"])
        assert pod.succeeds("capstan-admin", "import", "--from", source.host + ":6379", *login)
        assert pod.call("MGET", *KEYS).plain() == KEYS


@needs_build(built_image)
def test_image_builds_from_source(context):
    """The suite docker_engine has no network, and so leaves out the Dockerfile's first stage."""
    image = built_image(context)
    data = (image.root / "data").stat()
    assert f"{data.st_uid}:{data.st_gid}" == image.user == image_instruction("USER")
    test_a_container_on_its_own(context, image)
