"""Random JSON commands get the replies of a plain model. With four shards, each key is in another one."""

import json
import re

from testbed.cluster import CALM
from testbed.differential.json_generator import Generator, Path, words
from testbed.differential.json_model import ERROR, Model
from testbed.marks import quick

KEYS = ["a", "b", "c", "d"]
READ_ALL = ["JSON.MGET", *KEYS, Path(".", True)]
SCRIPT = """
local replies = {}
for i, text in ipairs(ARGV) do replies[i] = redis.pcall(unpack(cjson.decode(text))) end
return replies
"""


def in_pipeline(client, commands):
    return client.pipeline(commands)


def in_multi(client, commands):
    return client.pipeline([["MULTI"], *commands, ["EXEC"]])[-1].value


def in_script(client, commands):
    return client.call("EVAL", SCRIPT, len(KEYS), *KEYS, *map(json.dumps, commands)).value


def compare(context, client, model, rounds):
    generator = Generator(context.random, KEYS)
    errors = total = 0
    for _ in range(rounds * (10 if context.deep else 1)):
        send = context.random.choice([in_pipeline, in_multi, in_script])
        commands = [generator.command() for _ in range(12)]
        replies = send(client, list(map(words, commands)))
        assert isinstance(replies, list) and len(replies) == len(commands), replies
        for command, reply in zip([*commands, READ_ALL], [*replies, client.call(*words(READ_ALL))]):
            assert not reply.is_error or reply.value.startswith((b"ERR", b"WRONGTYPE")), reply
            got, expected = ERROR if reply.is_error else reply.plain(), model.run(command)
            assert got == expected, (send.__name__, words(command), reply.plain(), expected)
            errors, total = errors + reply.is_error, total + 1
    assert 0 < errors < total / 2


@quick
def test_one_node_with_restarts(context):
    server, model = context.server(), Model()
    for restart in (server.restart, server.crash):
        with server.connect() as client:
            compare(context, client, model, 300)
        restart()
        assert server.call(*words(READ_ALL)).plain() == model.run(READ_ALL)


def test_through_a_follower_with_shards(context):
    cluster, model = context.cluster(directives={**CALM, "shards": "4"}), Model()
    with cluster.others(cluster.leader_of("a"))[0].connect() as client:
        compare(context, client, model, 100)


def random_pattern(random, depth=2):
    def item():
        if random.random() < 0.15:
            return random.choice(["^", "$", r"\b"])
        atom = random.choice(["a", "b", "é", ".", r"\.", "[a-c1]", "[^a]", r"\d", r"\W", r"[\s-]", r"[^\Sa]"])
        if depth and random.random() < 0.25:
            atom = "(%s)" % random_pattern(random, depth - 1)
        return atom + random.choice(["", "", "", "*", "+", "?", "+?", "{2}", "{1,2}", "{2,}"])

    return "|".join("".join(item() for _ in range(random.randint(1, 3))) for _ in range(random.choice([1, 1, 2, 3])))


def test_regular_expressions_match_as_in_python(context):
    random = context.random
    texts = ["".join(random.choices("aabAé1 .-", k=random.randrange(6))) for _ in range(60)]
    with context.server().connect() as client:
        client.call("JSON.SET", "k", "$", json.dumps(texts))
        for _ in range(600):
            pattern = random.choice(["%s", "(?i)%s", "^(?:%s)$"]) % random_pattern(random)
            found = json.loads(client.call("JSON.GET", "k", "$[?(@ =~ %s)]" % json.dumps(pattern)).value)
            assert found == [text for text in texts if re.search(pattern, text, re.ASCII)], pattern
