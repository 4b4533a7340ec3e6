"""Fills a server that has a small maxmemory."""

from testbed.cluster import error_word
from testbed.harness import wait_for
from testbed.monitoring.info_fields import info_number

LIMIT = 1 << 20
VALUE = "v" * 2020  # about 400 fit


def names(prefix, count):
    return ["%s:%d" % (prefix, number) for number in range(count)]


def fill(server, keys, *options, level="STRONG"):
    """Returns the kinds of errors."""
    with server.connect(timeout=90) as client:
        replies = client.pipeline([("CONSISTENCY", level, "SET", key, VALUE, *options) for key in keys])
    return {error_word(reply) for reply in replies if reply.is_error}


def wait_until_fits(server, limit=LIMIT):
    wait_for(lambda: limit // 2 < info_number(server, "maxmemory_used") <= limit, "the keys fit", 60)
