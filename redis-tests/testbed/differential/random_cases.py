"""Draws a case from a seed: a set-up of servers, and the steps of a client. It starts no server."""

import dataclasses
from random import Random
from typing import Any, NamedTuple

from compare.versions import is_newer
from testbed.differential import comparable, table_generator
from testbed.differential.collection_generators import LargeHashes, Lists, Sets, SmallHashes
from testbed.differential.directive_generator import draw_directives, event_classes
from testbed.differential.sequences import Strings
from testbed.differential.stream_generator import NewerStreamGenerator, StreamGenerator
from testbed.differential.table_generator import Command, TableGenerator, Words
from testbed.harness import Server

# With whom the replies are compared. PLAIN is a single Capstan node with default settings, for the commands that Redis
# lacks. With NOBODY, any command and setting may be drawn, and the nodes only have to survive.
REDIS, PLAIN, NOBODY = "Redis", "a plain node", "nobody"
ONLOOKERS = ("subscriber", "tracking", "monitor", "slow log", "tracing", "restricted user", "backup")
FORMS = ("alone", "pipeline", "multi", "script", "function", "http", "http multi")

STRONG_LEVELS = ["STRONG", "STRONG W ALL", "STRONG SESSION", "STRONG ONCE"]
# Without SESSION, a LOCAL read may miss the connection's STRONG writes.
WEAK_LEVELS = ["EVENTUAL", "EVENTUAL W 1 R 1", "EVENTUAL W ALL R ALL", "LOCAL SESSION", "LOCAL SESSION MAXAGE 0"]


@dataclasses.dataclass(frozen=True)
class Setup:
    reference: str
    nodes: int
    shards: int
    workers: int
    memory_mib: int
    node: int  # that the client uses
    port: str  # the directive
    protocol: int
    directives: dict[str, str]
    onlookers: dict[str, int]  # with the node that each uses
    crashes: bool  # a node is killed and started before the data are compared

    @property
    def is_restricted(self) -> bool:
        return "restricted user" in self.onlookers


class Step(NamedTuple):
    form: str
    database: int
    levels: list[str]  # of each command, and different only in a pipeline; "" is the default
    commands: list[Words]

    def __str__(self) -> str:
        def brief(word: Any) -> str:
            return repr(word) if len(repr(word)) < 30 else "%.12r…(%d bytes)" % (word, len(word))

        lines = [" ".join([*filter(None, [level]), *map(brief, words[:16])]) + " …" * (len(words) > 16)
                 for level, words in zip(self.levels, self.commands)]
        return "%s, database %d: %s" % (self.form, self.database, "; ".join(lines))


@dataclasses.dataclass(frozen=True)
class Case:
    setup: Setup
    steps: list[Step]


def draw_setup(random: Random) -> Setup:
    reference = random.choice([REDIS, REDIS, PLAIN, NOBODY])
    nodes, shards = random.choice([1, 3]), random.choice([1, 2, 3, 8])
    ports = ["port"] * 3 + ["unixsocket", "tls-port"]
    if reference == NOBODY or nodes == shards == 1:
        ports.append("redirect-port")
    onlookers = {name: random.randrange(nodes) for name in ONLOOKERS if random.random() < 0.5}
    directives = draw_directives(random, may_refuse=reference == NOBODY)
    if "subscriber" in onlookers:
        directives.setdefault("notify-keyspace-events", event_classes(random))
    if "slow log" in onlookers:
        directives["slowlog-log-slower-than"] = "0"
    if "tracing" in onlookers:
        directives["trace-sample-ratio"] = "1"
    return Setup(reference, nodes, shards, workers=random.choice([1, 2, 3]), memory_mib=random.choice([256, 1024]),
                 node=random.randrange(nodes), port=random.choice(ports), protocol=random.choice([2, 3]),
                 directives=directives, onlookers=onlookers, crashes=random.random() < 0.3)


class CaseGenerator:
    """The two servers only supply their command tables.

    A Redis after 7.0 has other errors and notifications than Capstan, so a plain node then takes its place.
    """

    def __init__(self, plain: Server, redis: Server) -> None:
        self.has_redis_7_0 = not is_newer(redis)
        table = table_generator.command_table(plain)
        compared = [command for command in table if comparable.has_comparable_effect(command)]
        self.tables = {NOBODY: table, PLAIN: compared, REDIS: table_generator.shared_with(redis, compared)}

    def draw(self, seed: int, steps: int) -> Case:
        random = Random(seed)
        setup = draw_setup(random)
        if setup.reference == REDIS and not self.has_redis_7_0:
            setup = dataclasses.replace(setup, reference=PLAIN)
        return Case(setup, StepGenerator(random, setup, self.tables[setup.reference]).steps(steps))


class StepGenerator:
    def __init__(self, random: Random, setup: Setup, table: list[Command]) -> None:
        self.random = random
        self.setup = setup
        self.is_compared = setup.reference != NOBODY
        accepts = comparable.has_comparable_reply if self.is_compared else bool
        # The generator of one type adds the sequences that the grammar alone would rarely reach.
        streams = StreamGenerator if setup.reference == REDIS else NewerStreamGenerator
        focus = random.choice([Strings, SmallHashes, LargeHashes, Lists, Sets, streams, streams])
        # A malformed command on a forbidden key may get either error.
        spoils = not (self.is_compared and setup.is_restricted)
        self.generators = [TableGenerator(random, table, accepts, spoils)] * 3 + [focus(random)]
        self.has_streams = focus is streams or not self.is_compared
        unused = {"bloom", "json"} if setup.reference == REDIS else set()
        if not self.has_streams:
            unused.add("stream")
        self.prefixes = sorted({*table_generator.DATA_GROUPS.values(), "lex"} - unused)
        self.levels = [""] * 4 + STRONG_LEVELS + WEAK_LEVELS * random.choice([0, 1, 3])

    def steps(self, count: int) -> list[Step]:
        steps = [self.filling(prefix) for prefix in self.prefixes]
        while len(steps) < count:
            steps.append(self.filling(self.random.choice(self.prefixes)) if len(steps) % 8 == 0 else self.step())
        return steps

    def filling(self, prefix: str) -> Step:
        commands = table_generator.fill(prefix)
        if not self.is_compared:
            commands.insert(0, ["CAPSTAN", "PROMOTE", "FORCE"])  # in case a step has made the nodes read-only
        return Step("pipeline", 0, [self.level(commands)] * len(commands), commands)

    def step(self) -> Step:
        form = self.random.choice(FORMS[:3] + FORMS)
        count = 1 if form == "alone" else self.random.choice([1, 2, 3, 5, 12])
        commands: list[Words] = []
        while len(commands) < count:
            words = self.random.choice(self.generators).command()
            if not self.is_compared or comparable.fits(words, form, self.setup.directives, self.setup.is_restricted):
                commands.append(words)
        levels = [self.level(commands)] * count
        if any(words[0] == "PUBLISH" for words in commands):  # ONCE refuses a transaction that only publishes
            levels = [level.replace(" ONCE", "") for level in levels]
        if form == "pipeline" and self.random.randrange(3) == 0:
            levels = [self.level([words]) for words in commands]
        return Step(form, self.random.choice([0] * 9 + [1]), levels, commands)

    def level(self, commands: list[Words]) -> str:
        needs_strong = any(comparable.needs_strong(words, self.has_streams) for words in commands)
        is_limited = needs_strong and self.is_compared and self.setup.nodes > 1
        return self.random.choice(STRONG_LEVELS if is_limited else self.levels)
