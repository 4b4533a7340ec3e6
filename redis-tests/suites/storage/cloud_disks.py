"""Nodes on machines with a memory limit and a throttled disk."""

import mmap
import os
import pathlib
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

from testbed.cluster import CALM, MOVE_DEADLINE_S
from testbed.harness import Server, info, wait_for
from testbed.machines import cloud_machines
from testbed.machines.cloud_hosts import host_or_skip
from testbed.marks import quick
from testbed.monitoring.health_problems import QUIET, expect_end, expect_problem, problems
from testbed.nodes.resharding import MIDDLE, begin, transfer, wait_for_phase
from testbed.nodes.shard_state import shard_field
from testbed.paths import ROOT
from testbed.programs import scratch_folder

SMALL_SEGMENTS = False


def soak(context, *arguments):
    done = subprocess.run([sys.executable, "deploy/local/chaos.py", "--server", context.program, "soak", *arguments],
                          cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=300)
    return done.returncode, done.stdout


def seconds_for(file, calls, size):
    """Each of the calls, os.preadv or os.pwritev, gets a thread that makes 100 requests of this size to the disk."""
    def repeat(number, call):
        with mmap.mmap(-1, size) as aligned, open(os.open(file, os.O_RDWR | os.O_DIRECT), "rb", 0) as opened:
            for _ in range(100):
                assert call(opened.fileno(), [aligned], number * size) == size

    began = time.monotonic()
    with ThreadPoolExecutor(len(calls)) as pool:
        list(pool.map(repeat, range(len(calls)), calls))
    return time.monotonic() - began


@quick
def test_the_disk_has_a_latency_and_one_budget_for_reads_and_writes(context):
    """It checks only lower bounds of times, which a busy host cannot break."""
    with (tempfile.TemporaryDirectory(dir=os.path.join(ROOT, "build")) as folder,
          cloud_machines.Machine(host_or_skip(context), pathlib.Path(folder) / "timed", 256, 1) as machine):
        file, both, large = machine.disk / "file", [os.preadv, os.pwritev], 128 << 10
        file.write_bytes(bytes(1 << 20))
        machine.reboot()
        assert seconds_for(file, [os.preadv], 4096) > 100 * cloud_machines.READ_LATENCY_S
        assert seconds_for(file, [os.pwritev], 4096) > 100 * cloud_machines.WRITE_LATENCY_S
        # Separate budgets would need less than half of the full time.
        assert seconds_for(file, both * 12, 4096) > 0.6 * 2400 / cloud_machines.IOPS
        assert seconds_for(file, both * 4, large) > 0.6 * 800 * large / cloud_machines.BYTES_PER_S
        machine.throttle(True, read_bytes_per_s=20 << 20)
        assert seconds_for(file, [os.preadv], large) > 0.6 * 100 * large / (20 << 20)


def test_the_sizes_of_a_soak_are_checked(context):
    assert "--keys needs --large" in soak(context, "--keys", "5000")[1]
    assert "--memory-mib must be at least" in soak(context, "--large", "--memory-mib", "1")[1]


def test_reads_saturate_the_disk(context):
    with (tempfile.TemporaryDirectory(dir=os.path.join(ROOT, "build")) as folder,
          cloud_machines.Machine(host_or_skip(context), pathlib.Path(folder) / "saturated", 256, 4) as machine,
          Server(context.program, QUIET, directory=str(machine.disk / "data"), wrap=machine.wrap) as server):
        bench = [os.path.join(os.path.dirname(context.program), "capstan-bench"), "--port", str(server.port),
                 "--keys", "100000", "--value-size", "3000"]
        machine.throttle(False)
        subprocess.run([*bench, "--load"], check=True, capture_output=True)
        server.terminate()
        machine.reboot()
        machine.throttle(True)
        assert "disk-saturated" not in problems(server.start())
        with subprocess.Popen([*bench, "--workload", "get", "--seconds", "120"], stdout=subprocess.DEVNULL) as reader:
            try:
                assert "IOPS" in expect_problem(context, server, "disk-saturated", "than the disk can read")["remedy"]
            finally:
                reader.terminate()
        assert int(info(server, "lmdb")["disk_client_reads"]) > cloud_machines.IOPS
        expect_end(server, "disk-saturated")


def test_a_split_erases_at_the_pace_of_a_follower_with_a_slow_disk(context):
    """Otherwise the follower lags, and answers STALE to a weak command that follows a STRONG one."""
    def lag():
        return shard_field(leader, b"applied") - shard_field(slow, b"applied")

    def is_erased():
        assert lag() < 35, "the erasure has about 50 records"
        return not transfer(leader)

    cluster = context.cluster(3, {**CALM, "io-threads": 1}, network="loopback", start=False)
    with (tempfile.TemporaryDirectory(dir=os.path.join(ROOT, "build")) as folder,
          cloud_machines.Machine(host_or_skip(context), pathlib.Path(folder) / "slow", 256, 4) as machine):
        slow = cluster["n3"]
        slow.wrap, slow.directory = machine.wrap, str(machine.disk / "data")
        machine.throttle(False)
        leader = cluster.start().settle()
        assert leader is not slow
        subprocess.run([os.path.join(os.path.dirname(context.program), "capstan-bench"), "--port", str(leader.port),
                        "--keys", "200000", "--value-size", "800", "--load"], check=True, capture_output=True)
        wait_for(lambda: lag() == 0, "the follower has all keys", MOVE_DEADLINE_S)
        slow.terminate()
        machine.reboot()
        slow.start()
        begin(leader, "SPLIT", 0, "AT", MIDDLE)
        wait_for_phase(leader, "draining")
        machine.throttle(True, read_bytes_per_s=10 << 20)
        wait_for(is_erased, "the split ends", MOVE_DEADLINE_S, 0.05)
        slow.kill()


def test_a_short_soak_makes_every_check(context):
    context.require_deep()
    host_or_skip(context)
    with scratch_folder() as folder:
        status, said = soak(context, "--large", "--keys", "5000", "--minutes", "0.05", "--rate", "50",
                            "--seed", str(context.seed), "--samples", folder / "samples")
    assert status == 2 and "too short" in said, said
    for text in ("a shard was split", "lost its disk", "values are right", "lists and streams are right",
                 "backup equals", "gave no error"):
        assert text in said, said
