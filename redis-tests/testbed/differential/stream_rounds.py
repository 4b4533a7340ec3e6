"""Compares rounds of random stream commands with Redis, with a fault after each."""

from testbed.differential.sequences import round_of
from testbed.differential.stream_generator import OlderStreamPair, StreamGenerator


def compare_rounds(context, server, length, faults):
    pair = OlderStreamPair(server, context.reference_server(), 2, {})
    run_rounds(context, pair, StreamGenerator(context.random), length, faults)


def run_rounds(context, pair, generator, length, faults):
    """redis-server is never restarted: its append-only file does not keep all details of a group."""
    for fault in faults * (10 if context.deep else 1):
        for pair.protocol in (2, 3):
            pair.reconnect()
            round_of(pair, generator, context.random, length)
        pair.reconnect()
        fault()
        pair.compare_state()
    context.note("streams: %d replies compared" % pair.compared)
