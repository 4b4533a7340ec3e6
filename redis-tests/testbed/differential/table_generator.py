"""Random commands from the grammar in COMMAND DOCS, so that a new command or option takes part by itself.

An argument gets its value by its name and type. The keys are those that fill() creates.
"""

from random import Random
from typing import Any, Callable, Iterator, NamedTuple

from testbed.clients.client_ports import fields
from testbed.differential import directive_generator
from testbed.differential.sequences import Generator
from testbed.harness import Server

Words = list[Any]
Argument = dict[str, Any]

LEFT_OUT = {
    "shutdown capstan|leave": "it stops a node on purpose",
    "migrate": "it connects to the host in its arguments",
    "debug client|pause": "it stalls a node on purpose",
}
# The groups of COMMAND DOCS whose commands work on keys, with the prefix of their keys' names.
DATA_GROUPS = {"string": "string", "bitmap": "string", "hash": "hash", "list": "list", "set": "set", "geo": "geo",
               "sorted-set": "zset", "stream": "stream", "hyperloglog": "hll", "bf": "bloom", "json": "json"}
SIZES = ("missing", "small", "large")
LARGE = 600  # elements: more than a key's row or one page holds
# The bytes of a HyperLogLog differ from Redis' by its cached count, so only its own commands get these keys.
HLL_KEYS = ["hll:" + size for size in SIZES]
# A range by member is unspecified unless all scores are equal, so only such ranges get these keys.
LEX_KEYS = ["lex:" + size for size in SIZES]
KEYS = ["%s:%s" % (prefix, size) for prefix in sorted(set(DATA_GROUPS.values()) - {"hll"}) for size in SIZES]

LIBRARY = """#!lua name=library
redis.register_function('each', function(keys, args) %s end)
redis.register_function{function_name='reads', callback=function(keys) return keys end, flags={'no-writes'}}"""
# Runs several commands. Its arguments are the protocol, and then the length and the words of each command.
EACH = """redis.setresp(tonumber(args[1]))
local replies, at = {}, 2
while at <= #args do
  replies[#replies + 1] = redis.pcall(unpack(args, at + 1, at + args[at])) or false
  at = at + args[at] + 1
end
return replies"""

# Redis' SORT ALPHA compares only up to a NUL byte, so the members differ before it.
MEMBERS = ["1", "2", "3", "7", "300", "599", "a", "", b"\xff\x00\r\n", "y" * 70]
INTEGERS = [0, 0, 1, 1, 1, 2, 2, 3, 5, 10, 100, 1000, 70000, -1, -1, -2, -5, -100, 2**40, 2**63 - 1]
SCORES = [0, 1, 2, 7, 300, -1, 0.5, "inf", "-inf"]
STREAM_IDS = ["0", "1", "2-0", "3", "300", "599-0", "1000", "*", "$", ">", "-", "+"]
HOUR_S = 3600
# The DUMP of the string "1".
PAYLOAD = b"\x00\xc0\x01\x0a\x00\x26\x78\xe7\xb6\xd1\x01\x11\xfc"

# The values of arguments, by their names. `name:type` and `name/group` take precedence.
VALUES = {
    "seconds": [HOUR_S, 100 * HOUR_S, 0, -1],
    "milliseconds": [1000 * HOUR_S, 10**9, 0, -1],
    "ttl": [0, 0, 4 * 10**12, -1],
    "unix-time-seconds": [4 * 10**9, 41 * 10**8, 0],
    "unix-time-milliseconds": [4 * 10**12, 41 * 10**11, 0],
    "timeout:integer milliseconds/stream": [1],
    "timeout:double": [0.001],
    "db destination-db index1 index2 index/connection": [0, 0, 1, 2],
    "shard:integer other:integer": [0, 0, 1, 2, 3],
    "node from to": ["n1", "n2", "n3"],
    "bit value/bitmap": [0, 1],
    "encoding": ["u8", "i5", "u63", "i64"],
    "value/string": MEMBERS + ["x" * 70000],
    "score increment/sorted-set": SCORES,
    "increment:double float weight value:double": [1, 2, 0.5, 3],
    "min:double max:double min/sorted-set max/sorted-set start/sorted-set stop/sorted-set": [0, 1, 2, -1, 7, 300, "(2"],
    "longitude latitude": [0, 13.3, 13.5, 38.1, 38.3],
    "radius width height": [0, 1, 30, 1000],
    "pattern": ["*", "*small", "#", "string:*", "hash:sma*->1", "nosort"],
    "type": ["string", "zset", "normal", "pubsub"],
    "serialized-value": [PAYLOAD],
    "id/stream last-id start/stream end/stream threshold": STREAM_IDS,
    "group consumer producer": ["g", "g", "other"],
    "path": ["$", ".", "$.a", ".a", "$..*", "$.b", "$.c", "$.d", "$.a[0]", "$.a[?(@>1)]", "$.new"],
    "value/json": ["1", '"text"', "[1,2]", '{"a":[1],"b":null}', "null", "true", "1.5"],
    "error error_rate": [0.01, 0.5],
    "capacity": [1, 100, 100000],
    "script": ["return redis.call('get', KEYS[1])", "return redis.call('append', KEYS[1], ARGV[1])", "return ARGV"],
    "function": ["each", "reads"],
    "function-code": [LIBRARY % EACH],
    "library-name": ["library"],
    "channel shardchannel": ["news", "other"],
    "username": ["scratch"],
    "rule": ["on", "off", "nopass", "+@all", "-@write", "~*small*", "%R~*", "&*", "reset", "(+get ~*)"],
    "command command-name": ["get", "set", "eval", "sort", "xread", "client"],
    "section": ["everything", "memory", "keyspace"],
    "master-name": ["mymaster", "capstan"],
    "protover": [2, 3],
}
VALUES_BY_NAME = {name: values for names, values in VALUES.items() for name in names.split()}
LEX_BOUNDS = ["-", "+", "[1", "(2", "[300", "[a"]
# The argument after one of these is repeated that many times.
COUNTERS = ("numkeys", "numfields", "numids")


class Command(NamedTuple):
    name: str  # such as "get" or "client|list"
    group: str
    arguments: list[Argument]


def parsed(argument: list[Any]) -> Argument:
    named = fields(argument)
    return {
        "name": named["name"].decode(), "type": named["type"].decode(), "token": named.get("token", b"").decode(),
        "flags": named.get("flags", []), "arguments": [parsed(each) for each in named.get("arguments", [])],
    }


def documented(entries: list[Any]) -> Iterator[Command]:
    for name, entry in sorted(fields(entries).items()):
        entry = fields(entry)
        if "subcommands" in entry:
            yield from documented(entry["subcommands"])
        else:
            yield Command(name, entry["group"].decode(), [parsed(each) for each in entry.get("arguments", [])])


def command_table(server: Server) -> list[Command]:
    left_out = " ".join(LEFT_OUT).split()
    return [each for each in documented(server.call("COMMAND", "DOCS").plain()) if each.name not in left_out]


def tokens(arguments: list[Argument]) -> set[str]:
    return {token for each in arguments for token in (each["token"], *tokens(each["arguments"]))}


def with_tokens(arguments: list[Argument], known: set[str]) -> list[Argument]:
    """Removes the options whose tokens are not known."""
    kept = [{**each, "arguments": with_tokens(each["arguments"], known)} for each in arguments
            if each["token"] in known | {""}]
    return [each for each in kept if each["arguments"] or each["type"] not in ("oneof", "block")]


def shared_with(reference: Server, table: list[Command]) -> list[Command]:
    """The commands and options that the reference has too."""
    known = {each.name: tokens(each.arguments) for each in command_table(reference)}
    return [each._replace(arguments=with_tokens(each.arguments, known[each.name]))
            for each in table if each.name in known]


def fill(prefix: str) -> list[Words]:
    """Creates the small and the large key of one type anew."""
    commands: list[Words] = [["DEL", *("%s:%s" % (prefix, size) for size in SIZES)]]
    for key, count in ((prefix + ":small", 3), (prefix + ":large", LARGE)):
        numbers = range(1, count + 1)
        commands += {
            "string": [["SET", key, "7" if count < LARGE else "0123456789" * 14000]],
            "hash": [["HSET", key, *(word for each in numbers for word in (each, each * 2))]],
            "list": [["RPUSH", key, *numbers]],
            "set": [["SADD", key, *numbers]],
            "zset": [["ZADD", key, *(word for each in numbers for word in (each // 2, each))]],
            "lex": [["ZADD", key, *(word for each in numbers for word in (0, each))]],
            "geo": [["GEOADD", key, *(word for each in numbers for word in (13 + each / 500, 38 + each / 900, each))]],
            "hll": [["PFADD", key, *range(count * 4)]],
            "bloom": [["BF.MADD", key, *numbers]],
            "json": [["JSON.SET", key, "$", '{"a":%s,"b":1,"c":"text","d":true}' % [*range(count * 2)]]],
            "stream": [*(["XADD", key, each, "f", "v" * 60] for each in numbers[:100]),
                       ["XGROUP", "CREATE", key, "g", 0],
                       ["XREADGROUP", "GROUP", "g", "g", "COUNT", 2, "STREAMS", key, ">"]],
        }[prefix]
    return commands


class TableGenerator(Generator):
    """Draws from `table`, and repeats a draw until `accepts` its words."""

    def __init__(self, random: Random, table: list[Command], accepts: Callable[[Words], bool], spoils: bool) -> None:
        super().__init__(random)
        self.table = table
        self.accepts = accepts
        self.spoils = spoils

    def command(self) -> Words:
        while True:
            command = self.random.choice(self.table)
            words = self.words_of(command)
            if self.accepts(words):
                return words

    def words_of(self, command: Command) -> Words:
        words = command.name.upper().split("|")
        if command.name in ("config|set", "capstan|config"):
            return words + ["SET"] * (command.name == "capstan|config") + self.setting()
        words += self.sequence(command, command.arguments)
        if self.random.randrange(25) == 0 and self.spoils:
            self.spoil(words)
        return words

    def setting(self) -> Words:
        directive = self.random.choice([each for each in directive_generator.drawable(True) if not each.needs_restart])
        return [directive.name, directive_generator.draw_value(self.random, directive)]

    def sequence(self, command: Command, arguments: list[Argument]) -> Words:
        words: Words = []
        counted = None
        for place, argument in enumerate(arguments):
            is_repeated = b"multiple" in argument["flags"]
            if argument["name"] in COUNTERS:
                counted = self.random.randint(1, 3)
                words += [argument["token"], counted] if argument["token"] else [counted]
                continue
            follows_counter = place > 0 and arguments[place - 1]["name"] in COUNTERS
            if b"optional" in argument["flags"] and not follows_counter and self.random.randrange(3) > 0:
                continue
            if is_repeated and argument["token"] == "STREAMS":
                counted = self.random.randint(1, 3)  # as many IDs follow
            repeats = (counted or self.random.randint(1, 3)) if is_repeated else 1
            for repeat in range(repeats):
                if argument["token"] and (repeat == 0 or b"multiple_token" in argument["flags"]):
                    words.append(argument["token"])
                words += self.argument(command, argument)
        return words

    def argument(self, command: Command, argument: Argument) -> Words:
        name, kind = argument["name"], argument["type"]
        if kind == "pure-token":
            return []
        if kind == "block":
            return self.sequence(command, argument["arguments"])
        if kind == "oneof":
            return self.sequence(command, [self.random.choice(argument["arguments"])])
        if kind == "key":
            return [self.key_for(command)]
        if "lex" in command.name and name in ("min", "max"):
            return [self.random.choice(LEX_BOUNDS)]
        for qualified in ("%s:%s" % (name, kind), "%s/%s" % (name, command.group), name):
            if qualified in VALUES_BY_NAME:
                return [self.random.choice(VALUES_BY_NAME[qualified])]
        return [self.random.choice({"integer": INTEGERS, "unix-time": INTEGERS, "double": SCORES}.get(kind, MEMBERS))]

    def key_for(self, command: Command) -> str:
        """Mostly a key of the command's type."""
        if command.group == "hyperloglog":
            return self.random.choice(HLL_KEYS)
        if "lex" in command.name:
            return self.random.choice(LEX_KEYS)
        if command.group not in DATA_GROUPS or self.random.randrange(10) == 0:
            return self.random.choice(KEYS)
        return "%s:%s" % (DATA_GROUPS[command.group], self.random.choice(SIZES))
