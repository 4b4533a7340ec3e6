"""A cluster on loopback that leaves nothing behind, even after a signal."""
import contextlib
import signal
import sys
from collections.abc import Callable, Iterator

from testbed.cluster import Cluster, Node

DIRECTIVES = {"bind": "127.0.0.1", "io-threads": 1, "journal-segment-size": "4mb", "election-timeout": 500}
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def ignore_stop_signals() -> None:
    """Keeps a second Ctrl-C from interrupting the clean-up."""
    for number in STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)


@contextlib.contextmanager
def temporary_cluster(server: str, nodes: int, network: str = "proxies",
                      configure: Callable[[Node], None] = lambda _: None) -> Iterator[Cluster]:
    with contextlib.ExitStack() as cleanup:
        # Signals are deferred until every directory and process is registered for the clean-up.
        deferred: list[int] = []
        for number in STOP_SIGNALS:
            previous = signal.signal(number, lambda received, _: deferred.append(received))
            cleanup.callback(signal.signal, number, previous)
        cluster = cleanup.enter_context(Cluster(server, nodes, DIRECTIVES, network=network, start=False))
        cleanup.callback(ignore_stop_signals)
        for node in cluster.nodes:
            configure(node)
            node.spawn()
        for number in STOP_SIGNALS:
            signal.signal(number, lambda received, _: sys.exit(128 + received))
        if deferred:
            signal.raise_signal(deferred[0])
        for node in cluster.nodes:
            node.wait_ready()
        yield cluster
