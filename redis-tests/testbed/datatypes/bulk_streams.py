"""A stream with pending entries, and its state without times."""

from testbed.cluster import local


def creation(key):
    """100 entries, of which consumer a has 40 pending and b has 10. Two of a's are deleted."""
    return [*(("XADD", key, n, "f", n) for n in range(1, 101)), ("XGROUP", "CREATE", key, "g", 0),
            ("XREADGROUP", "GROUP", "g", "a", "COUNT", 40, "STREAMS", key, ">"),
            ("XREADGROUP", "GROUP", "g", "b", "COUNT", 10, "STREAMS", key, ">"), ("XDEL", key, 5, 20),
            ("PEXPIREAT", key, 1 << 42)]


def without_times(value):
    if isinstance(value, list):
        return [without_times(item) for item in value]
    return "time" if isinstance(value, int) and 1 << 40 < value < 1 << 41 else value


def state(client, key):
    replies = client.pipeline([local("XINFO", "STREAM", key, "FULL", "COUNT", 0), local("PEXPIRETIME", key)])
    return [str(reply) if reply.is_error else without_times(reply.plain()) for reply in replies]
