"""Replies compared with those recorded from Redis 7.0, byte for byte, in RESP2 and RESP3."""

import re
import subprocess

from compare.cases import DIRECTIVES, NEWER_SOURCES, SOURCES, all_cases, cases_of
from compare.engine import Comparison, PipelinedSide
from compare.normalise import deep
from compare.recording import newer_commands, recorded_commands
from compare.versions import in_older_words
from testbed.differential.recorded_cases import run_case, shared, start_server
from testbed.harness import Skip, info, wait_for
from testbed.marks import quick_among
from testbed.resp import show

IO_THREADS = 2

# Commands whose tests are not in the *.cases files, with the suite that has them.
COVERED_ELSEWHERE = {
    "consistency": "consistency",
    "version": "consistency",
    "kv.get": "http_api",
    "kv.put": "http_api",
    "kv.delete": "http_api",
    "migrate": "migration",
    "sync": "migration",
    "rdb.read": "migration",
    "rdb.scan": "migration",
    "rdb.consumer": "migration",
    "rdb.stream": "streams_newer",
    **dict.fromkeys(("rdb.check", "rdb.import", "rdb.imports"), "migration_failures"),
    "rdb.usage": "migration_memory",
    "restore-asking": "migration_follow",
    "capstan|key": "http_cluster",
    **dict.fromkeys(("capstan|health", "capstan|activity"), "health"),
    **{"capstan|" + name: "diagnosis" for name in ("bigkeys", "history", "hotkeys", "slowlog")},
    **{"bf." + name: "bloom" for name in "add card exists info insert madd mexists reserve".split()},
    **dict.fromkeys(("bf.loadchunk", "bf.scandump"), "bloom_format"),
    **{"json." + name: "json_replies" for name in """arrappend arrindex arrinsert arrlen arrpop arrtrim clear debug
       debug|dryrun debug|help debug|memory del forget get merge mget mset numincrby nummultby numpowby
       objkeys objlen resp set
       strappend strlen toggle type""".split()},
    "capstan|metrics": "monitoring",
    "capstan|traffic": "traffic",
    "capstan|transactions": "transaction_monitoring",
    **dict.fromkeys("capstan|promote capstan|demote changefeed|stage changefeed|standby".split(), "standby"),
    "changefeed": "backup",
    **{"changefeed|" + name: "backup" for name in "apply attach erase help history read status subscribe".split()},
    "siblings": "cluster_conflicts",
    "resolve": "cluster_conflicts",
    "waitaof": "consistency",
    "waitsettled": "cluster_quorums",
    "capstan|config": "cluster_membership",
    "capstan|leave": "cluster_membership",
    "capstan|map": "cluster_membership",
    "capstan|move": "cluster_membership",
    "capstan|moves": "cluster_membership",
    "capstan|rebalance": "cluster_membership",
    "capstan|split": "resharding",
    "capstan|merge": "resharding",
    "capstan|cancel": "resharding",
    "capstan|finishupgrade": "held_upgrade",
    "capstan|forgetids": "once_tokens",
    "capstan|hints": "cluster_hints",
    "capstan|repair": "cluster_repair",
    "capstan|scrub": "damage",
    "capstan|compact": "disk_space",
    "capstan": "topology",
    "capstan|help": "topology",
    "capstan|nodes": "topology",
    "capstan|shard": "topology",
    "capstan|shards": "topology",
    "capstan|transfer": "cluster",
    "shutdown": "lifecycle",
    **dict.fromkeys(
        "sentinel sentinel|ckquorum sentinel|failover sentinel|get-master-addr-by-name sentinel|help sentinel|master "
        "sentinel|config sentinel|get-primary-addr-by-name sentinel|primaries sentinel|primary "
        "sentinel|masters sentinel|myid sentinel|replicas sentinel|sentinels sentinel|slaves".split(),
        "cluster_sentinel",
    ),
    "monitor": "compare/monitor",
}


def setup(context):
    # With several workers, a subscriber's own notifications may follow the reply.
    start_server(context, {} if context.is_redis else {"io-threads": 1})
    shared["reference"] = context.reference_server(DIRECTIVES)


def missing_for(case):
    return [name for name in case.needs if name not in shared["commands"]]


@quick_among("acl: Categories, passwords and errors")
def tests(context):
    for case in all_cases():
        yield case.name, run_case(case)


def both():
    """The two servers, both running and empty."""
    servers = shared["comparison"].server, shared["reference"]
    for server in servers:
        Comparison.make_clean(server)
    return servers


# -- the whole table -------------------------------------------------------------------------------------------------


def covered_by_cases():
    names = set()
    for case in cases_of(SOURCES):
        if missing_for(case):
            continue
        for step in case.steps:
            words = [word.decode("latin-1").lower() for word in step.words]
            if step.is_action:
                words = {"scan": ["scan"], "until": words[2:], "raw": []}.get(words[0], words[1:])
            if words:
                names.update([words[0], "|".join(words[:2])])
    return names


def test_every_command_has_a_case(context):
    covered = covered_by_cases()
    without = sorted(shared["commands"] - covered - set(COVERED_ELSEWHERE))
    if context.is_redis:
        assert "get" not in without and "psync" in without, without
        raise Skip("redis-server has families without cases yet")
    assert not without, "commands in the server's table without a case: " + " ".join(without)


def arity_mistakes(entry):
    """Command lines with one argument too few and one too many."""
    name, arity = entry[0].decode(), entry[1]
    words = name.split("|")
    if abs(arity) - 1 >= len(words):
        yield words + ["x"] * (abs(arity) - 1 - len(words))
    if arity > 0:
        yield words + ["x"] * (arity + 1 - len(words))


def expected_commands():
    """The recorded rows of our commands: from Redis 7.0 if it has the command, and otherwise from a newer server."""
    rows = {**newer_commands(), **recorded_commands("")}
    return {name: rows[name] for name in sorted(shared["commands"] & rows.keys())}


def command_info(server, names):
    with server.connect() as client:
        return [reply.plain() for reply in client.call("COMMAND", "INFO", *names).value]


def test_wrong_arity_of_every_command(context):
    server, reference = both()
    names = sorted(shared["commands"] & recorded_commands("").keys())
    mistakes = [[line for entry in command_info(each, names) for line in arity_mistakes(entry)] for each in both()]
    lines = [line for line in mistakes[0] if line in mistakes[1]]  # the arity of some commands depends on the version
    assert len(lines) > 350, len(lines)
    lines += [[word.upper() for word in line] for line in lines] + [[word.title() for word in line] for line in lines]
    differing = []
    for line in lines:
        with server.connect() as ours, reference.connect() as theirs:
            got, expected = ours.call(*line), theirs.call(*line)
        if got.raw != expected.raw:
            differing.append("%s\n    got      %s\n    expected %s" % (" ".join(line), show(got), show(expected)))
    assert not differing, "\n".join(differing[:40])


ASPECTS = ("name", "arity", "flags", "first key", "last key", "step", "ACL categories", "tips", "key specifications")
# What we add to Redis' commands, and so must say of them.
ADDED_FLAGS = {b"movablekeys"}
# Replies that Capstan has released, and that differ from those of the newer servers.
RELEASED_ASPECTS = {"waitaof": ("flags", "ACL categories"), "client|setinfo": ("tips",)}


def aspects(entry):
    """What COMMAND INFO says, orders and explaining notes left out."""
    values = [item.value for item in entry.value[:2]]
    values.append({item.value for item in entry.value[2].value} - ADDED_FLAGS)
    values += [item.value for item in entry.value[3:6]]
    values += [{item.value for item in entry.value[index].value} for index in (6, 7)]
    specifications = []
    for specification in entry.value[8].value:
        fields = dict(zip([item.value for item in specification.value[::2]], specification.value[1::2]))
        fields.pop(b"notes", None)
        specifications.append(sorted((name, show(deep(value), 9999)) for name, value in fields.items()))
    values.append(specifications)
    return values


def test_command_info_of_every_command(context):
    server, _ = both()
    rows = expected_commands()
    differing = []
    for (name, row), got in zip(rows.items(), server.call("COMMAND", "INFO", *rows).value):
        if got.value is None:
            differing.append(name + ": in COMMAND LIST, not in COMMAND INFO")
            continue
        expected = aspects(row.info)
        if name in newer_commands() and got.value[1] == newer_commands()[name].info.value[1]:
            expected[1] = got.value[1].value  # a newer option has changed the arity
        if name == "wait" or b"blocking" in expected[2]:
            expected[2].discard(b"noscript")  # as from Redis 7.2 on
        for aspect, left, right in zip(ASPECTS, aspects(got), expected):
            if left != right and aspect not in RELEASED_ASPECTS.get(name, ()):
                differing.append("%s: %s\n    got      %s\n    expected %s" % (name, aspect, left, right))
        assert len(got.value) == 10, name
    assert not differing, "%d differences\n%s" % (len(differing), "\n".join(differing[:60]))


def test_command_answers_agree(context):
    """COMMAND, COUNT, LIST, INFO without names and DOCS speak of the same table."""
    server, _ = both()
    with server.connect() as client:
        whole = {entry.value[0].value.decode() for entry in client.call("COMMAND").value}
        by_info = {entry.value[0].value.decode() for entry in client.call("COMMAND", "INFO").value}
        docs = {item.value.decode() for item in client.call("COMMAND", "DOCS").value[::2]}
        count = client.call("COMMAND", "COUNT").value
    names = {name for name in shared["commands"] if "|" not in name}
    assert whole == by_info == docs == names and count == len(names), (
        "count %d, differing: %s" % (count, (whole | by_info | docs | names) - (whole & by_info & docs & names))
    )


def command_docs(client, name):
    fields = client.call("COMMAND", "DOCS", name).plain()[1]
    return {key.decode(): value.decode() for key, value in zip(fields[::2], fields[1::2]) if isinstance(value, bytes)}


def test_command_docs(context):
    server, _ = both()
    differing = []
    with server.connect() as ours:
        for name, row in expected_commands().items():
            expected = vars(row)
            got = command_docs(ours, name)
            if not got.get("summary"):
                differing.append(name + ": no summary")
            for field in ("since", "group"):
                if got.get(field) != expected[field]:
                    differing.append("%s: %s is %s, not %s" % (name, field, got.get(field), expected[field]))
    assert not differing, "\n".join(differing[:60])


def table_under(page, heading):
    """The cells of the first table below a heading, without its head."""
    rows = re.search(r"# %s\n.*?---\|\n(.*?)\n\n" % heading, page, re.DOTALL)[1]
    return [[cell.strip() for cell in row.split("|")[1:-1]] for row in rows.splitlines()]


def test_the_manual_lists_all_missing_commands(context):
    context.require_capstan()
    page = subprocess.run([context.program, "--print-compatibility"], capture_output=True, text=True, check=True).stdout
    rows = [row for row in table_under(page, "Missing commands") if row[0] != "sentinel"]
    for column, (source, release) in enumerate(NEWER_SOURCES.items(), 2):
        theirs = recorded_commands("").keys() | recorded_commands(source).keys()
        cells = filter(None, [row[each] for row in rows for each in (1, column)])
        listed = {name.lower().replace(" ", "|") for cell in cells for name in cell.split(", ")}
        assert listed == theirs - shared["commands"], (release, listed ^ (theirs - shared["commands"]))
        whole = {name for name in theirs if "|" not in name}
        assert "%d of the %d commands of %s" % (len(whole & shared["commands"]), len(whole), release) in page


# -- replies whose content is not deterministic ----------------------------------------------------------------------

INFO_FIELDS = {
    "server": "redis_version redis_mode os arch_bits process_id run_id tcp_port uptime_in_seconds uptime_in_days "
    "hz executable config_file server_time_usec",
    "clients": "connected_clients maxclients blocked_clients",
    "memory": "used_memory used_memory_human used_memory_rss used_memory_peak maxmemory maxmemory_policy "
    "mem_fragmentation_ratio mem_allocator",
    "persistence": "loading rdb_bgsave_in_progress rdb_last_save_time rdb_last_bgsave_status aof_enabled",
    "stats": "total_connections_received total_commands_processed instantaneous_ops_per_sec total_net_input_bytes "
    "total_net_output_bytes rejected_connections expired_keys evicted_keys keyspace_hits keyspace_misses",
    "replication": "role connected_slaves master_repl_offset",
    "cpu": "used_cpu_sys used_cpu_user",
    "cluster": "cluster_enabled",
}


def test_info_has_the_fields_that_tools_read(context):
    for server in both():
        with server.connect() as client:
            client.call("SET", "k", "v")
            absent = []
            for section, fields in INFO_FIELDS.items():
                found = info(client, section)
                absent += ["%s: %s" % (section, field) for field in fields.split() if field not in found]
                title = client.call("INFO", section).value.decode().split("\r\n")[0]
                assert title.lower() == "# " + section, title
            assert not absent, "INFO lacks " + ", ".join(absent)
            assert server.is_redis or info(client, "server")["redis_version"] == "7.4.0"
            assert info(client, "replication")["role"] == "master"
            everything = info(client, "all")
            assert all(f in everything for fields in INFO_FIELDS.values() for f in fields.split())


def test_info_counts(context):
    """What INFO counts moves alike on both servers."""

    def counts(server):
        with server.connect() as client:
            client.call("CONFIG", "RESETSTAT")
            client.call("SET", "k", "v")
            client.call("SET", "t", "v", "EX", "100")
            client.call("SELECT", "3")
            client.call("SET", "k", "v")
            client.call("SELECT", "0")
            for key in ("k", "k", "missing"):
                client.call("GET", key)
            client.call("EXISTS", "k", "missing")
            client.call("NOSUCHCOMMAND")
            client.call("INCRBY", "k", "x")
            stats = info(client, "stats")
            keyspace = {
                name: re.sub(rb"avg_ttl=\d+(,subexpiry=0)?", b"avg_ttl=N", in_older_words(server, value.encode()))
                for name, value in info(client, "keyspace").items()
            }
            calls = {
                name: re.match(r"calls=(\d+)", value).group(1)
                for name, value in info(client, "commandstats").items()
                if name in ("cmdstat_get", "cmdstat_set", "cmdstat_select", "cmdstat_incrby")
            }
            errors = info(client, "errorstats")
            return {
                "keyspace": keyspace,
                "commandstats": calls,
                "errorstats": errors,
                **{name: stats[name] for name in ("keyspace_hits", "keyspace_misses", "total_commands_processed")},
            }

    server, reference = both()
    got, expected = counts(server), counts(reference)
    assert got == expected, "got      %s\nexpected %s" % (got, expected)


MONITORED = [
    ["SET", "k", "v"],
    ["get", "k"],
    ["SET", 'quo"te', "back\\slash"],
    ["SET", b"bin\x00\xff\r\n\t\a\b", ""],
    ["SELECT", "2"],
    ["GET", "k"],
    ["NOSUCHCOMMAND", "x"],
    ["GET"],
    ["MULTI"],
    ["SET", "a", "1"],
    ["INCR", "a"],
    ["EXEC"],
    ["AUTH", "default", "secret"],
    ["HELLO", "2"],
    ["CONFIG", "GET", "timeout"],
    ["PING"],
    ["ECHO", "end"],
]


def test_monitor(context):
    def lines(server, protocol):
        with server.connect(protocol) as monitor, server.connect() as client:
            assert monitor.call("MONITOR").raw == b"+OK\r\n"
            for command in MONITORED:
                client.call(*command)
            seen = []
            while not seen or b'"end"' not in seen[-1]:
                reply = monitor.read()
                assert reply.kind == "+", show(reply)
                seen.append(re.sub(rb"^\d+\.\d{6} \[(\d+) 127\.0\.0\.1:\d+\]", rb"TIME [\1 ADDRESS]", reply.value))
            return seen

    server, reference = both()
    for protocol in (2, 3):
        got, expected = lines(server, protocol), lines(reference, protocol)
        assert got == expected, "got      %s\nexpected %s" % (got, expected)


def test_monitor_does_not_show_administration(context):
    server, _ = both()
    with server.connect() as monitor, server.connect() as client:
        monitor.call("MONITOR")
        client.call("CONFIG", "SET", "timeout", "0")
        client.call("ECHO", "end")
        assert b'"ECHO" "end"' in monitor.read().value


def test_randomkey_finds_every_key(context):
    server, _ = both()
    names = {b"key:%d" % number for number in range(20)}
    with server.connect() as client:
        client.call("MSET", *[word for name in sorted(names) for word in (name, "v")])
        seen = set()
        for _ in range(5000):
            seen.add(client.call("RANDOMKEY").value)
            if seen == names:
                break
        assert seen == names, "after 5000 calls only %s" % sorted(seen)


def test_save_moves_lastsave(context):
    server, _ = both()
    with server.connect() as client:
        before = client.call("LASTSAVE").value
        wait_for(lambda: client.call("TIME").value[0].value > b"%d" % before, "the clock shows the next second")
        assert client.call("SAVE").raw == b"+OK\r\n"
        assert client.call("LASTSAVE").value > before


# -- the same cases, all of a file's commands in one write ---------------------------------------------------------


def can_be_pipelined(case):
    words = {word.lower() for step in case.steps for word in step.words[:2]}
    return not missing_for(case) and not (
        any(step.is_action or step.connection != 1 for step in case.steps)
        or words & {b"quit", b"monitor", b"kill", b"pause", b"sleep", b"subscribe", b"bgsave", b"wait", b"slowlog"}
    )


def test_pipelined(context):
    comparison = Comparison(shared["comparison"].server, shared["differences"])
    differing = []
    for case in filter(can_be_pipelined, all_cases()):
        for protocol in case.protocols:
            differing += comparison.run(case, protocol, PipelinedSide)
    compared = comparison.compared
    assert compared > 1000 and not differing, "%d of %d differ\n%s" % (
        len(differing),
        compared,
        "\n".join(differing[:40]),
    )


def test_declared_differences_are_real(context):
    """Last of the suite: a difference that nothing needed is taken out of the list."""
    context.note("compare: %d replies compared" % shared["comparison"].compared)
    for difference in shared["differences"]:
        if difference.used:
            told = (difference.command, difference.reply, difference.reason)
            context.note("declared difference: %s → %s: %s" % told)
    context.require_capstan()
    if shared["comparison"].compared < 5000:
        raise Skip("not all cases were run")
    unused = [difference.command for difference in shared["differences"] if not difference.used]
    assert not unused, "declared, but not seen: " + ", ".join(unused)
