"""Scripts on the same keys in several shards share their commits. The keys b, c, d and a are in shards 0 to 3."""

import contextlib
import itertools
from concurrent.futures import ThreadPoolExecutor

from testbed.clients.transactions import SHARDED, kill_script, wait_until_locked
from testbed.cluster import APPLIED, CALM, DEADLINE_S, UNKNOWN, fields, outcome
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.monitoring.admin_status import ANY_DISK
from testbed.project.admin_tool import report
from testbed.resp import Closed

# It returns its place in the order of all such scripts.
COUNT = ("EVAL", "local n = redis.call('incr', KEYS[1]) assert(n == redis.call('incr', KEYS[2])) return n", 2, "b", "a")
DIRECTIVES = {**SHARDED, "io-threads": 1, "election-timeout": CALM["election-timeout"]}


def distant_cluster(context, delay_ms, directives=()):
    """The shards of the keys a and b have different leaders."""
    cluster = context.cluster(3, {**DIRECTIVES, **dict(directives)}, needs=("delay",))
    cluster.place_leaders()
    assert cluster.leader_of("a") != cluster.leader_of("b")
    cluster.delay(delay_ms)
    return cluster


def run_clients(nodes, clients, work):
    def run(number):
        with nodes[number % len(nodes)].connect(timeout=4 * DEADLINE_S) as client:
            return work(client)

    with ThreadPoolExecutor(clients) as pool:
        return [reply for replies in pool.map(run, range(clients)) for reply in replies]


def figure(cluster, name):
    total = 0
    for node in cluster.up():
        with node.connect() as client:
            total += int(info(client, "everything")[name])
    return total


@contextlib.contextmanager
def one_batch(server):
    """The requests that are sent meanwhile wait behind a script, and then start together."""
    with server.connect() as holder:
        holder.send("EVAL", "while true do end", 2, "b", "a")
        wait_until_locked(server, "a")
        clients = []

        def send(*command, login=()):
            clients.append(server.connect())
            assert not login or clients[-1].call("AUTH", *login).value == b"OK"
            clients[-1].send(*command)
            wait_for(lambda: waiting(server) == len(clients), "the request waits", DEADLINE_S, 0.005)
            return clients[-1]

        yield send
        kill_script(server, holder)


def waiting(server):
    return sum(row["state"] == "queued" for row in map(fields, server.call("CAPSTAN", "TRANSACTIONS").plain()))


def single_node(context, directives=()):
    return context.server({**SHARDED, "io-threads": 1, "script-time-limit": 60000, "strong-timeout": 60000,
                           **dict(directives)})


@quick
def test_each_script_of_a_batch_keeps_its_user_and_its_error(context):
    server = single_node(context)
    server.call("ACL", "SETUSER", "narrow", "on", ">secret", "+@all", "~a", "~b")
    read_c = ("EVAL", "return redis.call('exists', 'c')", 2, "b", "a")
    with one_batch(server) as send:
        clients = [send(*COUNT), send(*read_c, login=("narrow", "secret")), send(*COUNT, login=("narrow", "secret")),
                   send(*read_c), send("EVAL", "error('mine')", 2, "b", "a"), send(*COUNT)]
    first, denied, second, allowed, failed, third = (client.read() for client in clients)
    assert [reply.value for reply in (first, second, allowed, third)] == [1, 2, 0, 3]
    assert denied.is_error and b"can't access" in denied.value, denied.value
    assert failed.is_error and b"mine" in failed.value, failed.value


def test_a_long_script_leaves_its_batch_and_can_be_killed(context):
    server = single_node(context)
    with one_batch(server) as send:
        before, endless, behind = send(*COUNT), send("EVAL", "while true do end", 2, "b", "a"), send(*COUNT)
    assert before.read().value == 1
    kill_script(server, endless)
    assert behind.read().value == 2


def test_a_script_that_is_killed_in_its_batch_does_not_run_again(context):
    server = single_node(context)
    with one_batch(server) as send:
        before, endless, behind = send(*COUNT), send("EVAL", "while true do end", 2, "b", "a"), send(*COUNT)
    kill_script(server, endless)
    assert sorted((before.read().value, behind.read().value)) == [1, 2]


def test_a_script_in_a_batch_gets_the_real_version_of_an_earlier_write(context):
    server = single_node(context)
    with one_batch(server) as send:
        writer, reader = send(*COUNT), send("EVAL", "return redis.call('version', KEYS[2])", 2, "b", "a")
    assert writer.read().value == 1
    assert reader.read().value == server.call("VERSION", "a").value


def test_a_queue_that_is_longer_than_the_timeout_moves_without_errors(context):
    """Each script takes 80 ms, so the last of 60 starts after more than the timeout."""
    cluster = distant_cluster(context, 40, {"strong-timeout": 4000})
    replies = run_clients(cluster.nodes, 60, lambda client: [client.call(*COUNT).value for _ in range(2)])
    assert set(replies) == set(range(1, 121)), [reply for reply in replies if not isinstance(reply, int)]


def test_scripts_on_a_hot_key_that_they_do_not_declare_share_their_commits(context):
    """One at a time, with three commits each, the last of 60 would start after more than the timeout."""
    cluster = distant_cluster(context, 20, {"strong-timeout": 4000})
    undeclared = ("EVAL", "redis.call('incr', 'b') return redis.call('incr', 'a')", 0)
    replies = run_clients(cluster.nodes, 60, lambda client: [client.call(*undeclared).value for _ in range(2)])
    assert set(replies) == set(range(1, 121)), [reply for reply in replies if not isinstance(reply, int)]


def test_scripts_with_different_coordinators_take_turns_at_a_hot_key(context):
    cluster = distant_cluster(context, 5)
    script = ("EVAL", "redis.call('incr', KEYS[1]) return redis.call('incr', KEYS[2])", 2)
    numbers = itertools.count()

    def work(client):
        number = next(numbers)
        own_key = f"{{{'bcd'[number // 3 % 3]}}}{number}"
        return [client.call(*script, own_key, "a").value for _ in range(3)]

    replies = run_clients(cluster.nodes, 150, work)
    assert set(replies) == set(range(1, 451)), [reply for reply in replies if not isinstance(reply, int)]


def test_the_named_leader_may_leave(context):
    cluster = context.cluster(4, DIRECTIVES)
    node = cluster["n1"]
    assert not node.call("CAPSTAN", "CONFIG", "SET", "leader-zone", "n4").is_error
    report(context, node, "leave", "n4")
    assert not node.call("CAPSTAN", "CONFIG", "SET", "replicas", 3).is_error
    assert node.call("CAPSTAN", "CONFIG", "SET", "leader-zone", "n9").is_error
    assert cluster.retry("n1", *COUNT) == 1


def test_every_script_runs_once_while_leaders_are_killed(context):
    cluster = distant_cluster(context, 10)
    for key in "ba":
        start = int(cluster.retry("n1", "GET", "b") or 0)
        victim = cluster.leader_of(key)
        survivors, places = cluster.others(victim), []

        def work(client):
            replies = []
            with contextlib.suppress(Closed):
                while len(places) < 200:
                    replies.append(client.call(*COUNT))
                    places.extend([replies[-1].value] * (outcome(replies[-1]) == APPLIED))
            return replies

        with ThreadPoolExecutor(1) as pool:
            load = pool.submit(run_clients, survivors, 30, work)
            wait_for(lambda: len(places) >= 50 or load.done(), "scripts run", DEADLINE_S, 0.005)
            victim.kill()
            unknown = sum(outcome(reply) == UNKNOWN for reply in load.result())
        a, b = map(int, cluster.retry(survivors[0].name, "MGET", "a", "b"))
        assert a == b and len(set(places)) == len(places) and len(places) <= b - start <= len(places) + unknown
        cluster.start().place_leaders()


def test_status_advises_one_leader_which_ends_the_round_trips(context):
    cluster = distant_cluster(context, 0, ANY_DISK)
    node = cluster.nodes[0]

    def load():
        return run_clients(cluster.nodes, 6, lambda client: [client.call(*COUNT) for _ in range(50)])

    def advice():
        assert not any(reply.is_error for reply in load())
        return [entry for entry in report(context, node, "status")["advice"] if "scripts" in entry["message"]]

    [entry] = wait_for(advice, "status has advice", 2 * DEADLINE_S, 0.1)
    command = entry["remedy"].rpartition(": ")[2].rstrip(".").split()
    leader = cluster[command[-1]]
    assert command[:-1] == ["CAPSTAN", "CONFIG", "SET", "leader-zone"] and not node.call(*command).is_error

    def leads_all():
        return all(cluster.leader_of(key) == leader for key in "bcda")

    wait_for(leads_all, "one node leads all shards", 2 * DEADLINE_S)
    round_trips = figure(cluster, "transaction_script_round_trips")
    assert not any(reply.is_error for reply in load())
    assert figure(cluster, "transaction_script_round_trips") == round_trips
    assert not advice()

    leader.kill()
    assert cluster.retry(cluster.others(leader)[0].name, *COUNT) > 0
    cluster.start()
    wait_for(leads_all, "the leaderships return", 2 * DEADLINE_S)
    assert b"neither a voter" in node.call("CAPSTAN", "CONFIG", "SET", "leader-zone", "n9").value
