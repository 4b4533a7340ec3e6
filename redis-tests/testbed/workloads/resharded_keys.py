"""Keys that must all outlast a split or a merge."""

from testbed.backup.backup_tools import run_all

KEYS = ["key:%d" % number for number in range(4000)]


def fill(node, keys=KEYS, size=10):
    run_all(node, [("MSET", *(word for key in keys[first:first + 500] for word in (key, key.ljust(size))))
                   for first in range(0, len(keys), 500)])


def expect_keys(node, keys=KEYS):
    count, values = run_all(node, [("KEYS", "key:*"), ("MGET", *keys)])
    assert len(count) == len(keys) and [value and value.decode().strip() for value in values] == keys
