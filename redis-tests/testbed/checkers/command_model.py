"""What commands answer if they run one after the other: the model that histories of clients are checked with.

A state is a tuple of (key, value) in order of the keys. A string is bytes, a list a tuple, a set a frozenset; sorted sets
and hashes are frozensets of (member, score) and (field, value).
"""

from testbed.resp import show

READS = ("GET", "MGET", "LINDEX", "LRANGE", "SMEMBERS", "ZRANGE", "HGETALL")
COLLECTIONS = ("list", "set", "scores", "hash", "large-list", "large-scores", "large-hash", "queue", "done")
LARGE = 200  # elements: more than lie in the key's own row
FEW = 6


def is_read(command):
    return all(is_read(each) for each in command[1:]) if command[0] == "MULTI" else command[0] in READS


def keys_of(command):
    verb = command[0]
    if verb == "MULTI":
        return tuple(key for each in command[1:] for key in keys_of(each))
    if verb == "MSET":
        return command[1::2]
    return command[1:] if verb in ("MGET", "DEL") else command[1:2]


def apply(state, command):
    """(state after, reply in its normal form) of a command."""
    if command[0] == "MULTI":
        replies = []
        for each in command[1:]:
            state, reply = apply(state, each)
            replies.append(reply)
        return state, replies
    values = dict(state)
    verb, key = command[0], command[1]
    if verb in READS:
        return state, _read(values, command)
    if verb == "MSET":
        values.update(zip(command[1::2], command[2::2]))
        reply = b"OK"
    elif verb == "DEL":
        reply = sum(values.pop(each, None) is not None for each in command[1:])
    else:
        value, reply = _CHANGES[verb](values.get(key), *command[2:])
        if value:
            values[key] = value
        else:
            values.pop(key, None)
    return tuple(sorted(values.items())), reply


def _read(values, command):
    verb, value = command[0], values.get(command[1])
    if verb == "GET":
        return value
    if verb == "MGET":
        return [values.get(key) for key in command[1:]]
    if verb == "LINDEX":
        elements, index = value or (), command[2]
        return elements[index] if -len(elements) <= index < len(elements) else None
    if verb == "LRANGE":  # from the first on
        return list((value or ())[: command[3] + 1 or None])
    if verb == "SMEMBERS":
        return sorted(value or ())
    if verb == "ZRANGE":  # 0 -1 WITHSCORES
        return [each for score, member in _by_score(value) for each in (member, b"%d" % score)]
    return [each for pair in sorted(value or ()) for each in pair]  # HGETALL


def _by_score(value):
    return sorted((score, member) for member, score in value or ())


def _set(old, value, *condition):
    return (value, b"OK") if not condition or old == condition[1] else (old, None)  # IFEQ


def _incr(old):
    return b"%d" % (int(old or 0) + 1), int(old or 0) + 1


def _append(old, text):
    return (old or b"") + text, len(old or b"") + len(text)


def _lpush(old, *elements):
    return elements[::-1] + (old or ()), len(elements) + len(old or ())


def _rpush(old, *elements):
    return (old or ()) + elements, len(elements) + len(old or ())


def _lpop(old):
    return (old[1:], old[0]) if old else (None, None)


def _rpop(old):
    return (old[:-1], old[-1]) if old else (None, None)


def _sadd(old, *members):
    value = (old or frozenset()) | frozenset(members)
    return value, len(value) - len(old or ())


def _srem(old, *members):
    value = (old or frozenset()) - frozenset(members)
    return value, len(old or ()) - len(value)


def _spop(old, member):
    """As choices() has written it down. What cannot be is answered as nothing is."""
    if old and member in old:
        return old - {member}, member
    return old, b"" if old else None


def _zadd(old, *pairs):
    scores = dict(old or ())
    scores.update(zip(pairs[1::2], pairs[::2]))
    return frozenset(scores.items()), len(scores) - len(old or ())


def _zincrby(old, by, member):
    scores = dict(old or ())
    scores[member] = scores.get(member, 0) + by
    return frozenset(scores.items()), b"%d" % scores[member]


def _zpopmin(old):
    if not old:
        return None, []
    score, member = _by_score(old)[0]
    return old - {(member, score)}, [member, b"%d" % score]


def _hset(old, *pairs):
    fields = dict(old or ())
    fields.update(zip(pairs[::2], pairs[1::2]))
    return frozenset(fields.items()), len(fields) - len(old or ())


def _hincrby(old, field, by):
    fields = dict(old or ())
    total = int(fields.get(field, 0)) + by
    fields[field] = b"%d" % total
    return frozenset(fields.items()), total


def _hdel(old, *names):
    value = frozenset(pair for pair in old or () if pair[0] not in names)
    return value, len(old or ()) - len(value)


_CHANGES = {
    "SET": _set,
    "INCR": _incr,
    "APPEND": _append,
    "LPUSH": _lpush,
    "RPUSH": _rpush,
    "LPOP": _lpop,
    "RPOP": _rpop,
    "SADD": _sadd,
    "SREM": _srem,
    "SPOP": _spop,
    "ZADD": _zadd,
    "ZINCRBY": _zincrby,
    "ZPOPMIN": _zpopmin,
    "HSET": _hset,
    "HINCRBY": _hincrby,
    "HDEL": _hdel,
}


def normal(command, reply):
    """The reply without what the server may choose: the order of members and fields."""
    if command[0] == "MULTI":
        return [normal(*each) for each in zip(command[1:], reply)]
    if command[0] == "SMEMBERS":
        return sorted(reply)
    if command[0] == "HGETALL":
        return [each for pair in sorted(zip(reply[::2], reply[1::2])) for each in pair]
    return reply


def choices(command, answered, reply, members):
    """What the command may have been, with the server's choice written down: SPOP key member. members: of its set, ever."""
    if command[0] != "SPOP":
        return [command]
    return [(*command, member) for member in ([reply] if answered else sorted(members))]


# -- commands of clients ---------------------------------------------------------------------------------------------


def _on_list(random, key, value):
    list_ = key("list")
    return random.choice(
        [("LPUSH", list_, value), ("RPUSH", list_, value), ("LPOP", list_), ("RPOP", list_)]
        + [("LINDEX", list_, 1), ("LRANGE", list_, 0, -1)]
    )


def _on_set(random, key, value):
    del value
    set_, member = key("set"), b"%d" % random.randrange(FEW)
    return random.choice(
        [("SADD", set_, member), ("SADD", set_, member, b"0"), ("SREM", set_, member), ("SPOP", set_)]
        + [("SMEMBERS", set_)]
    )


def _on_scores(random, key, value):
    del value
    scores, number, member = key("scores"), random.randrange(-9, 10), b"%d" % random.randrange(FEW)
    return random.choice(
        [("ZADD", scores, number, member), ("ZINCRBY", scores, number, member), ("ZPOPMIN", scores)]
        + [("ZRANGE", scores, 0, -1, "WITHSCORES")]
    )


def _on_hash(random, key, value):
    hash_, number, field = key("hash"), random.randrange(-9, 10), b"%d" % random.randrange(FEW)
    return random.choice(
        [("HSET", hash_, field, value), ("HINCRBY", hash_, field, number), ("HDEL", hash_, field), ("HGETALL", hash_)]
    )


def _on_large_list(random, key, value):
    list_ = key("large-list")
    return random.choice(
        [("RPUSH", list_, *(value + b".%d" % number for number in range(LARGE))), ("DEL", list_)]
        + [("LPOP", list_), ("RPOP", list_), ("LPUSH", list_, value), ("LINDEX", list_, LARGE // 2)]
        + [("LRANGE", list_, 0, 9)]
    )


def _on_large_scores(random, key, value):
    del value
    scores, number, member = key("large-scores"), random.randrange(-9, 10), b"%d" % random.randrange(LARGE)
    return random.choice(
        [("ZADD", scores, *(word for each in range(LARGE) for word in (number, b"%d" % each))), ("ZPOPMIN", scores)]
        + [("ZINCRBY", scores, number, member)] * 2
        + [("ZRANGE", scores, 0, -1, "WITHSCORES")]
    )


def _on_large_hash(random, key, value):
    hash_, field = key("large-hash"), b"%d" % random.randrange(LARGE)
    return random.choice(
        [("HSET", hash_, *(word for each in range(LARGE) for word in (b"%d" % each, value))), ("HDEL", hash_, field)]
        + [("HINCRBY", hash_, field, random.randrange(-9, 10))] * 2
        + [("HGETALL", hash_)]
    )


def _on_two(random, key, value):
    queue, done = key("queue"), key("done")
    return random.choice(
        [
            ("MULTI", ("RPUSH", queue, value), ("HINCRBY", done, b"pushed", 1)),
            ("MULTI", ("LPOP", queue), ("HINCRBY", done, b"popped", 1)),
            ("MULTI", ("LRANGE", queue, 0, -1), ("HGETALL", done)),
        ]
    )


_KINDS = (_on_list, _on_set, _on_scores, _on_hash, _on_large_list, _on_large_scores, _on_large_hash, _on_two)


def on_collections(random, key, value):
    """A command or transaction on collections, small or large. key(name): the name of a key; value: digits that nobody
    else has."""
    return random.choice(_KINDS)(random, key, value)


def send(connection, command):
    """The reply to a command or transaction; of one that was not executed, the error that says why."""
    if command[0] != "MULTI":
        return connection.call(*command)
    replies = connection.pipeline([("MULTI",), *command[1:], ("EXEC",)])
    begun, *queued, done = replies
    unlike = [reply for reply in queued if reply.value != b"QUEUED"]
    if unlike and done.is_error and done.value.startswith(b"EXECABORT"):
        return unlike[0]
    assert begun.value == b"OK" and not unlike, " ".join(show(reply) for reply in replies)
    return done


def whole(key):
    """The command that reads everything of a key that on_collections() names."""
    name = key.split(":")[0]
    if name.endswith(("list", "queue")):
        return ("LRANGE", key, 0, -1)
    if name.endswith("scores"):
        return ("ZRANGE", key, 0, -1, "WITHSCORES")
    return ("SMEMBERS", key) if name == "set" else ("HGETALL", key)
