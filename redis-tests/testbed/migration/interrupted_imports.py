"""A target that already has data, and an import that is killed halfway."""

from testbed.migration.import_tools import FakeSource, Importer, StallingProxy, address, rdb_file, rdb_string
from testbed.workloads.sample_data import LIBRARY, run_all

OWN = {(0, b"own"): (-1, b"1")}


def target_with_data(context, **directives):
    server = context.server({"shards": "2", **directives})
    run_all(server, [["SET", "own", 1], ["FUNCTION", "LOAD", LIBRARY]])
    return server


def interrupt_loading(context, server, *options, entry=None):
    """Kills an import after its first keys. Returns the number of keys in its snapshot."""
    keys = 5000
    snapshot = rdb_file(*[b"\1" + rdb_string(i) + b"\1\1v" for i in range(keys)])
    with FakeSource(snapshot) as source, StallingProxy(entry or server, 4000) as proxy:
        with Importer(context, proxy, "--from", address(source), *options) as importer:
            importer.wait_for(lambda: b"cmdstat_rpush" in server.call("INFO", "commandstats").value, "keys arrive")
            importer.kill()
    return keys
