"""A server with known values on disk, and damage to some of them."""

from testbed.storage.data_files import data_file, flip

NO_SCRUB = {"scrub-rate": "0"}
STRINGS = {"name-%03d" % i: b"value-%03d" % i + b"." * 60 for i in range(300)}
STRINGS["long"] = b"a" * 66000 + b"in-a-chunk"
ITEMS = [b"item-%04d" % i for i in range(999)] + [b"the-last-one"]
MARKERS = {"name-007": b"value-007", "long": b"in-a-chunk", "list": b"the-last-one"}
WRITES = [("MSET", *(word for pair in STRINGS.items() for word in pair)), ("RPUSH", "list", *ITEMS)]


def filled_server(context, more=()):
    """Its keys are on disk, and not in memory."""
    context.require_capstan()
    server = context.server({**NO_SCRUB, **dict(more)})
    for command in (*WRITES, ("EXPIRE", "name-200", 10000)):
        assert not server.call(*command).is_error
    server.restart().call("SAVE")  # no flush may move pages while they are being damaged
    return server


def damage_values(server):
    for marker in MARKERS.values():
        flip(data_file(server), marker)
