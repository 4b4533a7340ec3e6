"""Commands that choose their method by the size of their input, against plain models."""

from testbed.backup.backup_tools import PATIENCE_S, run_all
from testbed.datatypes.bulk_writes import sliced_server
from testbed.marks import quick


def at_once_and_in_transaction(server, setup, command):
    """The command's reply on applied data, and on data that its own transaction has written."""
    with server.connect(timeout=PATIENCE_S) as client:
        return [client.pipeline([("FLUSHALL",), *setup, command])[-1].plain(),
                client.pipeline([("FLUSHALL",), ("MULTI",), *setup, command, ("EXEC",)])[-1].plain()[-1]]


@quick
def test_keys_with_patterns(context):
    draw = context.random
    names = {"".join(draw.choices("ab*?[]\\", [6, 6, 1, 1, 1, 1, 1], k=draw.randrange(7))) for _ in range(600)}
    patterns = ["".join(draw.choices("ab*?[]\\^-", [5, 5, 5, 2, 1, 1, 1, 1, 1], k=draw.randrange(7)))
                for _ in range(500)]
    server = context.server()
    run_all(server, [("SET", name, 1) for name in names])
    run_all(server, [("SADD", "names", *names)], database=1)
    found = run_all(server, [("KEYS", pattern) for pattern in patterns])
    # SSCAN matches every member against the whole pattern.
    scans = run_all(server, [("SSCAN", "names", 0, "MATCH", each, "COUNT", 1000) for each in patterns], database=1)
    for pattern, keys, (cursor, members) in zip(patterns, found, scans):
        assert cursor == b"0" and sorted(keys) == sorted(members), pattern


@quick
def test_intersections_and_differences(context):
    draw = context.random
    for server in (context.server(), sliced_server(context)):
        for _ in range(12):
            long = [b"x" * 100] if draw.random() < 0.2 else []
            sets = [{b"%d" % n for n in draw.sample(range(300), draw.choice((0, 5, 40, 120, 280)))} | set(long)
                    for _ in range(draw.randrange(2, 5))]
            keys = [f"set{index}" for index in range(len(sets))]
            setup = [("SADD", key, *members) for key, members in zip(keys, sets) if members]
            for name, model in (("SINTER", set.intersection), ("SDIFF", set.difference), ("SUNION", set.union)):
                for reply in at_once_and_in_transaction(server, setup, (name, *keys)):
                    assert sorted(reply) == sorted(model(*sets)), (name, sets)
            limit = draw.choice((1, 15, 100))
            counts = at_once_and_in_transaction(server, setup, ("SINTERCARD", len(keys), *keys, "LIMIT", limit))
            assert counts == [min(limit, len(set.intersection(*sets)))] * 2, (limit, sets)


@quick
def test_intersections_and_differences_with_scores(context):
    draw = context.random
    for server in (context.server(), sliced_server(context)):
        for _ in range(12):
            long = [b"x" * 100] if draw.random() < 0.2 else []
            keys = [f"key{index}" for index in range(draw.randrange(2, 5))]
            weights = [draw.randrange(-3, 4) for _ in keys]
            sources, setup = [], []
            for key in keys:
                members = [b"%d" % n for n in draw.sample(range(300), draw.choice((0, 5, 40, 120, 280, 280)))] + long
                is_set = draw.random() < 0.25
                sources.append({member: 1 if is_set else draw.randrange(50) for member in members})
                pairs = [word for member, score in sources[-1].items() for word in (score, member)]
                if members:
                    setup.append(("SADD", key, *members) if is_set else ("ZADD", key, *pairs))

            def check(expected, name, *options):
                command = (name, len(keys), *keys, *options, "WITHSCORES")
                for reply in at_once_and_in_transaction(server, setup, command):
                    found = list(zip(map(float, reply[1::2]), reply[::2]))
                    assert found == sorted((score, member) for member, score in expected.items()), (name, sources)

            common = set(sources[0]).intersection(*sources)
            for word, join in (("SUM", sum), ("MIN", min)):
                scores = {member: join(weight * each[member] for weight, each in zip(weights, sources))
                          for member in common}
                check(scores, "ZINTER", "WEIGHTS", *weights, "AGGREGATE", word)
            check({member: sources[0][member] for member in set(sources[0]).difference(*sources[1:])}, "ZDIFF")
            limit = draw.choice((1, 15, 100))
            counts = at_once_and_in_transaction(server, setup, ("ZINTERCARD", len(keys), *keys, "LIMIT", limit))
            assert counts == [min(limit, len(common))] * 2, (limit, sources)


@quick
def test_sort_in_slices(context):
    draw = context.random
    numbers = [b"-inf", b"inf", b"-0", b"0", b"0.0", b"1e2", b"100", *(b"%g" % draw.uniform(-9, 9) for _ in range(500))]
    words = [bytes(draw.choices(b"\0a\xff", k=draw.randrange(12))) for _ in range(500)]
    for server, size in ((context.server(), 10_000), (sliced_server(context), 300)):
        for pool, options, weight in ((numbers, (), lambda text: (float(text), text)), (words, ("ALPHA",), None)):
            elements = draw.choices(pool, k=size) + pool[:7]
            run_all(server, [("DEL", "list"), ("RPUSH", "list", *elements)])
            for order in ("ASC", "DESC"):
                expected = sorted(elements, key=weight, reverse=order == "DESC")
                for first, count in ((0, -1), (0, 0), (0, 1), (3, 10), (size // 2, 5), (size, 99), (2 * size, 1)):
                    [reply] = run_all(server, [("SORT", "list", *options, order, "LIMIT", first, count)])
                    assert reply == expected[first:][:count if count >= 0 else None], (options, order, first, count)


@quick
def test_owners_of_pending_entries(context):
    draw = context.random
    server = context.server()
    for consumers, owners in ((1, 1), (6, 6), (60, 3), (300, 40)):
        names = [b"", *(b"c%d" % n for n in range(1, consumers))]
        counts = {name: draw.randrange(1, 6) for name in draw.sample(names, owners)}
        total = sum(counts.values())
        setup = [("XADD", "s", f"{n + 1}-1", "f", "v") for n in range(total + 1)] + [("XGROUP", "CREATE", "s", "g", 0)]
        setup += [("XGROUP", "CREATECONSUMER", "s", "g", name) for name in names]
        setup += [("XREADGROUP", "GROUP", "g", name, "COUNT", count, "STREAMS", "s", ">")
                  for name, count in [*counts.items(), (b"", 1)]]
        setup += [("XNACK", "s", "g", "FAIL", "IDS", 1, f"{total + 1}-1")]
        listed = [[name, b"%d" % count] for name, count in sorted(counts.items())]
        for reply in at_once_and_in_transaction(server, setup, ("XPENDING", "s", "g")):
            assert reply == [total + 1, b"1-1", b"%d-1" % (total + 1), listed], (reply, counts)
        for reply in at_once_and_in_transaction(server, setup, ("XPENDING", "s", "g", "-", "+", total)):
            assert [entry[1] for entry in reply] == [name for name, count in counts.items() for _ in range(count)]
