"""Runs a random case."""

import binascii
import contextlib
import difflib
import http.client
import re
import subprocess
from typing import Any, Optional

from compare.versions import CONSUMER_EVENTS
from testbed.backup.backup_tools import READERS
from testbed.cluster import DEADLINE_S, wait_until_right
from testbed.differential import comparable
from testbed.differential.deployments import Deployment
from testbed.differential.random_cases import NOBODY, Case, Step
from testbed.differential.step_clients import error_word, from_json, post, requests, untyped
from testbed.differential.table_generator import Words
from testbed.harness import wait_for
from testbed.resp import Closed, Connection, Reply, encode, show, to_bytes

MARKER = b"end of the step"
# A step whose replies are not compared may wait for ever. Each one that does shortens the wait for the others.
PATIENCE_S, SHORTEST_PATIENCE_S = 0.3, 0.03
ALL_READERS = {**READERS, b"ReJSON-RL": lambda key: ("JSON.GET", key), b"MBbloom--": lambda key: ("BF.CARD", key)}


class Fault(AssertionError):
    """`kind` tells whether a reduced case still fails in the same way."""

    def __init__(self, kind: str, text: str) -> None:
        super().__init__("%s: %s" % (kind, text))
        self.kind = kind
        self.steps_run = 0


class Comparison:
    """Sends each step to a node and to the reference, and compares the replies, the notifications and the data."""

    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.setup = deployment.setup
        self.servers = (deployment.node, deployment.reference)
        self.is_from_redis = deployment.reference.is_redis
        self.clients = [self.connect(server, self.setup.protocol) for server in self.servers]
        self.instead_of_http = self.connect(deployment.reference, 3)
        self.keys_of_errors: set[bytes] = set()  # among other arguments of the step's commands that have failed
        self.subscribers: list[tuple[Connection, Connection]] = []
        if "subscriber" in self.setup.onlookers:
            for server in (deployment.onlooker_node("subscriber"), deployment.reference):
                subscriber, publisher = (deployment.enter_context(server.connect()) for _ in range(2))
                subscriber.call("PSUBSCRIBE", "__key*")
                self.subscribers.append((subscriber, publisher))

    def connect(self, server: Any, protocol: int) -> Connection:
        return self.deployment.enter_context(self.deployment.connect(server, protocol))

    def run(self, step: Step) -> None:
        self.keys_of_errors.clear()
        if step.form.startswith("http"):
            self.catch_up()
            self.compare_over_http(step)
            self.catch_up()
        else:
            self.compare_over_resp(step)
        if self.subscribers:
            got, expected = (self.notifications(step, *each) for each in self.subscribers)
            if got != expected:
                lines = difflib.unified_diff(*(["%.40r %r %r" % each for each in events] for events in (expected, got)),
                                             "expected", "got", n=1, lineterm="")
                raise Fault("other notifications", "\n" + "\n".join(lines))

    def catch_up(self) -> None:
        """An HTTP request has a connection of its own, and weak levels promise no order between connections."""
        if self.setup.nodes > 1:
            for level in (["STRONG", "SESSION"], ["EVENTUAL", "R", "ALL"]):
                self.clients[0].call("CONSISTENCY", *level, "DBSIZE")

    def send(self, client: Connection, step: Step, with_levels: bool) -> list[Reply]:
        client.call("SELECT", step.database)
        return client.pipeline(requests(step, self.setup.protocol, with_levels))

    def compare_over_resp(self, step: Step) -> None:
        got, expected = self.send(self.clients[0], step, True), self.send(self.clients[1], step, False)
        if step.form in ("alone", "pipeline"):
            return self.expect_same(step.commands, got, expected)
        self.expect_same([["QUEUED"]] * (len(got) - 1), got[:-1], expected[:-1])
        if got[-1].kind == expected[-1].kind == "*":
            return self.expect_same(step.commands, got[-1].value, expected[-1].value)
        self.expect_same([[step.form]], got[-1:], expected[-1:])

    def compare_over_http(self, step: Step) -> None:
        response = post(self.deployment, step)
        if re.search("wrong number of arguments|unknown subcommand", response.get("error", "")):
            return  # these refuse the whole request
        expected = self.send(self.instead_of_http, step, False)
        if step.form == "http multi":
            if expected[-1].is_error and "results" not in response:
                return
            expected = expected[-1].value if expected[-1].kind == "*" else expected[-1:]
        got = [from_json(each["result"]) if "result" in each else error_word(each["code"])
               for each in response.get("results", [response])]
        self.expect_same(step.commands, got, [*map(untyped, expected)], response)

    def expect_same(self, commands: list[Words], got: list[Reply], expected: list[Reply], source: Any = "") -> None:
        if len(got) != len(expected):
            raise Fault("another number of replies", "%s, not %s %.500s" % (got, expected, source))
        for words, ours, theirs in zip(commands, got, expected):
            if theirs.is_error:
                self.keys_of_errors.update(map(to_bytes, words))
            if not comparable.same(words, ours, theirs, self.is_from_redis):
                raise Fault("another reply to %s" % words[0],
                            "\n    got      %s\n    expected %s %.500s" % (show(ours), show(theirs), source))

    def notifications(self, step: Step, subscriber: Connection, publisher: Connection) -> list[tuple[Any, ...]]:
        """In the order that the manual promises: within a shard, or under a weaker pipeline-order for each key."""
        publisher.call("PUBLISH", "__keys", MARKER)
        events = []
        while (message := subscriber.read().plain()[2:])[1] != MARKER:
            channel, _, subject = message[0].partition(b":")
            key, event = (subject, message[1]) if channel.startswith(b"__keyspace") else (message[1], subject)
            if self.is_from_redis and event in CONSUMER_EVENTS:
                continue
            if event != b"keymiss" or key not in self.keys_of_errors:
                events.append((key, event, channel))
        is_pipeline = step.form in ("pipeline", "http")
        if self.setup.shards > 1 or (is_pipeline and self.setup.nodes > 1):
            events = with_misses_once(events)
        if is_pipeline and "pipeline-order" in self.setup.directives:
            return sorted(events, key=lambda event: event[0])
        return sorted(events, key=lambda event: self.deployment.shard_of(binascii.crc_hqx(event[0], 0) % 16384))

    def finish(self) -> None:
        deployment = self.deployment
        if deployment.archiver and deployment.archiver.process.poll() is not None:
            raise Fault("the backup has ended", deployment.archiver.log())
        expected = contents(deployment.reference, "STRONG" * (not deployment.reference.is_redis))
        self.clients[0].call("WAITSETTLED", 1000 * int(DEADLINE_S))
        if differing := differences(contents(deployment.node, "STRONG"), expected, self.is_from_redis):
            raise Fault("other data", "\n".join(differing))
        if self.setup.crashes:
            deployment.node.crash()
        try:
            for node in deployment.nodes:
                wait_until_right(lambda: differences(contents(node, "LOCAL"), expected, self.is_from_redis),
                                 "it has the data")
        except AssertionError as error:
            raise Fault("other data in a replica", str(error)) from None


def with_misses_once(events: list[tuple[Any, ...]]) -> list[tuple[Any, ...]]:
    """Across shards, misses differ from Redis' in number and order. In a cluster, a pipelined read's may overtake."""
    misses = {event for event in events if event[1] == b"keymiss"}
    return [event for event in events if event not in misses] + sorted(misses)


def contents(server: Any, level: str) -> dict[tuple[int, bytes], list[tuple[Words, Reply]]]:
    """The commands that read each key, with their replies."""
    prefix = ["CONSISTENCY", level] if level else []
    found = {}
    with server.connect() as client:
        for database in range(3):
            client.call("SELECT", database)
            keys = client.call(*prefix, "KEYS", "*")
            for key in keys.plain() if keys.kind == "*" else [keys.value]:
                kind = client.call(*prefix, "TYPE", key).value
                reader = ["PFCOUNT", key] if key.startswith(b"hll:") else ALL_READERS.get(kind, lambda _: ["PING"])(key)
                commands = [["TYPE", key], ["PEXPIRETIME", key], [*reader]]
                found[database, key] = [*zip(commands, client.pipeline([prefix + each for each in commands]))]
    return found


def differences(got: dict[Any, Any], expected: dict[Any, Any], is_from_redis: bool) -> list[str]:
    lines = ["%.80r exists only in one server" % (key,) for key in got.keys() ^ expected.keys()]
    for key in got.keys() & expected.keys():
        lines += ["%.80r: %s, not %s" % (key, show(ours), show(theirs))
                  for (words, ours), (_, theirs) in zip(got[key], expected[key])
                  if not comparable.same(words, ours, theirs, is_from_redis)]
    return sorted(lines)


class Survival:
    """Sends each step to a node, which may answer anything, or close the connection."""

    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.patience_s = PATIENCE_S

    def run(self, step: Step) -> None:
        try:
            self.send(step)
        except TimeoutError:
            self.patience_s = max(self.patience_s * 0.8, SHORTEST_PATIENCE_S)
        except (OSError, Closed, http.client.HTTPException):
            pass

    def send(self, step: Step) -> None:
        deployment = self.deployment
        if step.form.startswith("http"):
            post(deployment, step, self.patience_s)
            return
        with deployment.connect(deployment.node, deployment.setup.protocol) as client:
            commands = [["SELECT", step.database], *requests(step, deployment.setup.protocol, True), ["QUIT"]]
            client.send_raw(b"".join(encode(*words) for words in commands))
            if not client.is_closed(self.patience_s):
                raise TimeoutError()

    def finish(self) -> None:
        def answers(node: Any) -> bool:
            with contextlib.suppress(OSError, Closed):
                return bool(node.call("PING"))
            return not node.is_running()

        if self.deployment.setup.crashes and not self.deployment.deaths():
            self.deployment.node.crash()
        for node in self.deployment.nodes:
            wait_for(lambda: answers(node), "the node answers PING", DEADLINE_S)


def fault_of(context: Any, case: Case) -> Optional[Fault]:
    """Runs the case on new servers, which end with `context`."""
    fault, steps_run = None, 0
    with Deployment(context, case.setup) as deployment:
        try:
            deployment.start()
            client = Survival(deployment) if case.setup.reference == NOBODY else Comparison(deployment)
            for steps_run, step in enumerate(case.steps, 1):
                client.run(step)
                if deployment.deaths():
                    break
            else:
                client.finish()
        except Fault as found:
            fault = found
        except (AssertionError, OSError, Closed, http.client.HTTPException) as error:
            fault = Fault("no answer", "%r\n%s" % (error, context.logs()))
            for node in deployment.nodes:  # a dying node closes its connections before it has ended
                with contextlib.suppress(subprocess.TimeoutExpired):
                    node.process.wait(0.3)
        if deaths := deployment.deaths():
            fault = Fault("a node has died", deaths)
    if fault:
        fault.steps_run = steps_run
    return fault
