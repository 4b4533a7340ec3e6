"""With --deep, the image and Compose run on a real Docker engine. "The host" is its isolated machine."""

import contextlib
import json
import os
import pathlib
import re
import signal

from testbed.containers.container_client import writing
from testbed.containers.container_specs import image_instruction
from testbed.containers.docker_daemon import IDLE_IMAGE, IMAGE, client_container, docker_machine, suite_machine
from testbed.harness import wait_for
from testbed.machines.machine_boot import KUBELET_SETTINGS
from testbed.marks import quick
from testbed.paths import ROOT
from testbed.programs import DEPLOY
from testbed.resp import Connection

NODES = ("n1", "n2", "n3")
machine = None


def setup(context):
    global machine
    machine = suite_machine(context, docker_machine)


def eventually(condition, what):
    return wait_for(condition, what, timeout=180, interval=0.5)


def docker(*arguments):
    return machine.run("docker", *arguments).strip()


def inspect(name):
    return json.loads(docker("container", "inspect", name))[0]


def address(name):
    network, = inspect(name)["NetworkSettings"]["Networks"].values()
    return network["IPAddress"]


def inside(name, *command):
    return machine.attempt("docker", "exec", name, "capstan-entrypoint", *command)


def wait_for_log(name, text):
    def has_text():
        is_running, log = inspect(name)["State"]["Running"], machine.attempt("docker", "logs", name).stdout
        assert is_running or text in log, log
        return text in log

    eventually(has_text, "the container logs: " + text)


def stop(name):
    docker("stop", "--time=120", name)
    return inspect(name)["State"]["ExitCode"]


@contextlib.contextmanager
def container(*arguments, logs="ready to accept"):
    name = docker("run", "--detach", *arguments)
    try:
        wait_for_log(name, logs)
        yield name
    finally:
        docker("rm", "--force", "--volumes", name)


def manual(heading):
    """The first shell block under that heading."""
    section = pathlib.Path(ROOT, "docs/reference/deployment.md").read_text().split(f"# {heading}\n")[1]
    return re.search(r"(?s)```sh\n(.*?)```", section)[1]


@quick
def test_the_machine_is_isolated(context):
    for kind in ("mnt", "net", "pid", "uts", "ipc", "cgroup"):
        assert machine.run("readlink", "/proc/self/ns/" + kind).strip() != os.readlink("/proc/self/ns/" + kind)
    assert machine.run("ip", "route", "show", "default") == ""
    for path in ("/proc/sys/vm", "/proc/sys/kernel", "/sys/module"):
        assert machine.run("findmnt", "--noheadings", "--output=OPTIONS", "--target", path).startswith("ro,")
    for name in KUBELET_SETTINGS:
        assert machine.run("stat", "--file-system", "--format=%T", "/proc/sys/" + name) == "tmpfs\n"
    groups = pathlib.Path(f"/proc/{machine.pid}/cgroup").read_text().split()
    assert all(group.endswith("/" + machine.folder.name) for group in groups)


def test_a_container_on_its_own(context):
    cluster = ("-e", "CLUSTER_INITIAL_NODES=a b", "-e", "CAPSTAN_CLUSTER_SECRET=secret")
    with container(*cluster, IMAGE, logs="cannot resolve b") as joiner:
        assert stop(joiner) == 128 + signal.SIGTERM
    for variable, error in (("CLUSTER_INITIAL_NODES=a", "needs two or more names"), ("ANNOUNCE=ip", "name or address")):
        with container("-e", variable, IMAGE, logs=error) as refused:
            assert docker("wait", refused) == "1"

    with container("-e", "CAPSTAN_REQUIREPASS=x", IMAGE, "--shards", "2") as single:
        owners = docker("exec", single, "stat", "--format=%u:%g", "/data", "/data/shards/1")
        assert owners.split() == [image_instruction("USER")] * 2
        assert inside(single, "capstan-admin", "self-test").returncode == 0
        with machine.network(), Connection(6379, address(single)) as only:
            for command in (("AUTH", "x"), ("SET", "a", "kept"), ("CONFIG", "SET", "maxclients", 1)):
                assert only.call(*command).value == b"OK"
            assert inside(single, "redis-cli", "-e", "PING").returncode != 0
            docker("exec", single, "sh", "-c", inspect(single)["Config"]["Healthcheck"]["Test"][1])
            eventually(lambda: inspect(single)["State"]["Health"]["Status"] == "healthy", "Docker finds it healthy")
        assert stop(single) == 0
        docker("start", single)
        eventually(lambda: inside(single, "redis-cli", "GET", "a").stdout == "kept\n", "the volume keeps the key")


def test_commands_for_the_image_of_redis_start_the_server(context):
    config = "/usr/local/etc/redis/redis.conf"
    machine.write(config, 'dir ./\nbind 0.0.0.0\nsave 60 1\nlogfile ""\nmaxclients 77\n')
    for command in (["redis-server", "--appendonly", "yes", "--save", "60", "1", "--maxclients", "77"],
                    ["valkey-server", "--save", "", "--maxclients 77"],
                    ["/usr/local/bin/redis-server", config],
                    ["sh", "-c", 'exec redis-server --maxclients "$LIMIT"']):
        with container("-e", "LIMIT=77", "-v", f"{config}:{config}:ro", IMAGE, *command) as name:
            for client in ("redis-cli", "valkey-cli"):
                assert docker("exec", name, client, "CONFIG", "GET", "maxclients") == "maxclients\n77"
            assert stop(name) == 0
    version = docker("run", "--rm", "--entrypoint=redis-server", IMAGE, "--version")
    assert version == machine.run("capstan-server", "--version").strip()


def test_other_containers_need_a_password_or_no_protected_mode(context):
    for flags, reply in (([], "DENIED"), (["--protected-mode", "no"], "PONG"), (["--requirepass", "x"], "NOAUTH")):
        with container(IMAGE, "redis-server", *flags) as name:
            assert docker("run", "--rm", IMAGE, "redis-cli", "-h", address(name), "PING").startswith(reply)


def test_a_new_folder_as_data(context):
    folder = machine.run("mktemp", "--dry-run", "--tmpdir=/shared").strip()
    refused = machine.attempt("docker", "run", "--rm", "-v", folder + ":/data", IMAGE)
    assert refused.returncode == 1 and "chown -R 10001:10001" in refused.stdout, refused
    for owner, flags in (("10001", []), ("1234", ["--user=1234:1234"])):
        machine.run("chown", "-R", owner, folder)
        with container("-v", folder + ":/data", *flags, IMAGE) as name:
            docker("exec", name, "capstan-admin", "self-test")


def test_a_volume_of_redis_is_refused(context):
    refused = machine.attempt("docker", "run", "--rm", IMAGE, "sh", "-c", "touch dump.rdb && exec redis-server")
    assert refused.returncode == 1 and "capstan-admin -p 6379 import" in refused.stdout, refused


def compose_checkout():
    """Idle containers stand in for Prometheus, Grafana and Jaeger."""
    for image in re.findall(r"image: (\w+/\S+)", (DEPLOY / "compose/compose.yaml").read_text()):
        docker("tag", IDLE_IMAGE, image)
    return machine.copy_checkout("compose")


@contextlib.contextmanager
def compose_project():
    """Starts it as the manual says. Yields a function that runs a script in its folder, and the password."""
    checkout = compose_checkout()

    def shell(script):
        login = "export REDISCLI_AUTH=$(cat secrets/password)\n"
        return machine.run("env", "-C", checkout + "/deploy/compose", "bash", "-ec", login + script)

    try:
        said = machine.run("env", "-C", checkout, "bash", "-ec", manual("Compose and Swarm"))
        assert "OK\n" in said and "9 of 9 checks passed" in said, said
        yield shell, shell("cat secrets/password")
    finally:
        print(shell("docker compose logs --tail=5; docker compose down --volumes --timeout=0"))


def test_compose_serves_clients_inside_and_on_the_host(context):
    with compose_project() as (shell, password):
        def check():
            shell("docker compose up --detach --wait; capstan-admin -p 7001 status --strict --wait 120")
            for admin in ("capstan-admin -p 7001", "docker compose exec -T n1 capstan-entrypoint capstan-admin"):
                assert "9 of 9 checks passed" in shell(admin + " self-test")
            assert shell("for port in 7001 7002 7003; do redis-cli -p $port GET a; done") == "1\n" * 3

        in_network = client_container(machine, "--network=capstan_default")
        primary = shell("redis-cli -p 7001 SENTINEL get-master-addr-by-name capstan").split()[0]
        old = {name: address(f"capstan-{name}-1") for name in NODES}
        other, _, leader = sorted(NODES, key=lambda name: old[name] == primary)
        port = 7001 + NODES.index(other)
        with contextlib.ExitStack() as clients:
            summaries = [clients.enter_context(writing(*target, password)) for target in (
                (machine.prefix, "sentinel", "127.0.0.1", port), (machine.prefix, "cluster", "127.0.0.1", port),
                (in_network, "sentinel", other, 6379), (in_network, "cluster", other, 7379))]
            shell("docker compose kill " + leader)
            with container("--network=capstan_default", IDLE_IMAGE, logs="") as squatter:
                assert address(squatter) == primary
                check()
        assert all(summary["longest_pause"] < 30 for summary in summaries), summaries

        assert [stop(f"capstan-{name}-1") for name in NODES] == [0, 0, 0]
        # The nodes swap their addresses.
        for order in (NODES, NODES[1:] + NODES[:1]):
            shell("docker compose down" + "".join("; docker compose up --detach " + name for name in order))
            check()
        shell("docker compose rm --stop --force n1; docker volume rm capstan_n1")
        check()


def test_compose_is_backed_up_and_restored(context):
    with compose_project() as (shell, _):
        *back_up, restore = manual("Backups with Compose").splitlines()
        assert "problems: 0" in shell("\n".join(back_up))
        shell("docker compose down --volumes; docker compose up --detach --wait")
        assert shell("redis-cli -p 7002 DBSIZE") == "0\n"
        said = shell("\n".join(["exec 2>&1", back_up[0], restore]))
        assert shell("redis-cli -p 7002 GET a") == "1\n", said
