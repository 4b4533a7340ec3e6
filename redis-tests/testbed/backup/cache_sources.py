"""A source with more data than a target that is a small cache can hold."""

from testbed.backup.backup_tools import run_all

CACHE = {"maxmemory": "1mb", "maxmemory-policy": "allkeys-lru"}
KEYS = 2000


def large_source(context):
    context.require_capstan()
    source = context.server({"shards": "3"})
    run_all(source, [("SET", "key:%d" % n, "%01000d" % n) for n in range(KEYS)])
    return source
