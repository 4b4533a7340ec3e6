"""Running capstan-admin export --to, and comparing its target with the source by ordinary reads."""

import contextlib
import itertools
import json
from typing import Any, Iterator

from testbed.harness import Server, info, wait_for
from testbed.migration.import_tools import DEADLINE_S, SOURCE, Importer, address
from testbed.resp import Closed, Connection
from testbed.workloads.sample_data import as_map, run_all, value_of
from testbed.workloads.write_commands import parsed

# Programs have these users from the manual of release 0.4.
RELEASED_USERS = [
    "source on >secret ~* +changefeed|status +changefeed|subscribe +changefeed|read +changefeed|history +consistency "
    "+capstan|nodes +config|get +info", "target on >secret ~* +@all -@dangerous +info +flushdb +swapdb +flushall"]
AS_USERS = ["--user", "source", "--pass", "secret", "--to-user", "target", "--to-pass", "secret"]
_markers = itertools.count()


class Exporter(Importer):
    subcommand = "export"

    def __init__(self, context: Any, source: Any, target: Any, *options: Any, timeout: int = 60) -> None:
        super().__init__(context, source, "--to", address(target), *options, timeout=timeout)
        self.source, self.target = source, target

    def wait_current(self) -> None:
        """Waits until the target has the writes so far to the shard of the key `marker`."""
        value = b"%d" % next(_markers)

        def arrived() -> bool:
            with contextlib.suppress(OSError, Closed):
                return bool(self.target.call("GET", "marker").value == value)
            return False

        self.wait_for(lambda: not self.source.call("SET", "marker", value).is_error, "the source takes a write")
        self.wait_for(arrived, "the target is current")


def run_export(context: Any, source: Any, target: Any, *options: Any, timeout: int = 60) -> Any:
    with Exporter(context, source, target, *options, timeout=timeout) as exporter:
        return exporter.report()


@contextlib.contextmanager
def exporting(context: Any, source: Any, target: Any, *options: Any, timeout: int = 60) -> Iterator[Exporter]:
    with Exporter(context, source, target, "--follow", *options, timeout=timeout) as exporter:
        exporter.wait_following()
        yield exporter


def replica_of(context: Any, primary: Server) -> Server:
    replica: Server = context.reference_server({**SOURCE, "replicaof": [primary.host, primary.port]})
    wait_for(lambda: "state=online" in info(primary).get("slave0", ""), "the replica is online", DEADLINE_S)
    return replica


def _stream_of(client: Connection, key: bytes) -> dict[Any, Any]:
    """Leaves out the differences that docs/reference/export.md lists."""
    stream = as_map(client.call("XINFO", "STREAM", key, "FULL", "COUNT", 0).plain())
    view: dict[Any, Any] = {name: stream[name] for name in (b"last-generated-id", b"entries-added", b"entries")}
    view["deleted"] = b"0-0" if stream[b"max-deleted-entry-id"] == b"0-1" else stream[b"max-deleted-entry-id"]
    for group in map(as_map, stream[b"groups"]):
        read = group[b"entries-read"] and min(group[b"entries-read"], stream[b"entries-added"])
        consumers = [as_map(consumer)[b"name"] for consumer in group[b"consumers"]]
        view["group", group[b"name"]] = group[b"last-delivered-id"], read, consumers, group[b"pending"]
    return view


def exported_data(server: Server) -> dict[Any, Any]:
    found = {}
    with server.connect(timeout=120) as client:
        for library in map(as_map, client.call("FUNCTION", "LIST", "WITHCODE").plain()):
            found[library[b"library_name"]] = library[b"library_code"]
        for database in range(16):
            client.call("SELECT", database)
            for key in client.call("KEYS", "*").plain():
                kind = client.call("TYPE", key).value
                if kind == b"stream":
                    found.update({(database, key, name): part for name, part in _stream_of(client, key).items()})
                elif kind == b"ReJSON-RL":
                    found[database, key] = json.loads(client.call("JSON.GET", key).value)
                else:
                    found[database, key] = kind, value_of(client, key)
                found[database, key, "expiry"] = client.call("PEXPIRETIME", key).value
    return found


def assert_exported(source: Server, target: Server) -> None:
    expected, found = exported_data(source), exported_data(target)
    assert expected
    for key in [*expected, *found]:
        assert found.get(key) == expected.get(key), "%s is\n%.900s, not\n%.900s" % (
            key, found.get(key), expected.get(key))


def run(server, lines):
    return run_all(server, parsed(lines))
