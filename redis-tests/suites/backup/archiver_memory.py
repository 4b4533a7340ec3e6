"""The archiver's memory depends neither on how much it has archived, nor on how far behind it is."""

import pathlib
import re
import signal
import tempfile

from testbed.backup.archiver_bound import max_anonymous_bytes
from testbed.backup.backup_commands import archive, back_up, files
from testbed.backup.backup_tools import run_all, wait_archived

MIB = 1 << 20


def memory(archiver):
    status = pathlib.Path("/proc/%d/status" % archiver.process.pid).read_text()
    return {name: int(kib) * 1024 for name, kib in re.findall(r"(\w+):\s+(\d+) kB", status)}


def expect_bounded_peak(archiver, place):
    found = memory(archiver)
    assert found["VmHWM"] - found["RssFile"] <= max_anonymous_bytes(len(files(place, "*"))), found


def test_backlogs(context):
    source = context.server({"shards": 3})
    writes = [("SET", number, context.random.randbytes(4000)) for number in range(10_000)]
    with tempfile.TemporaryDirectory() as place, archive(context, source, place) as archiver:
        wait_archived(context, archiver, place)
        for _ in range(4):
            archiver.process.send_signal(signal.SIGSTOP)
            run_all(source, writes)
            archiver.process.send_signal(signal.SIGCONT)
            wait_archived(context, archiver, place)
        assert "GAP" not in archiver.log()
        assert sum(path.stat().st_size for path in files(place, "archive-*.data")) > 4 * max_anonymous_bytes(0)
        expect_bounded_peak(archiver, place)


def test_a_location_with_a_week_of_segments(context):
    source = context.server()
    with tempfile.TemporaryDirectory() as place, archive(context, source, place) as archiver:
        wait_archived(context, archiver, place)
        archiver.process.send_signal(signal.SIGSTOP)
        back_up(context, source, place)
        for number in range(7 * 24 * 360):
            pathlib.Path(place, "archive-%010d-%d-%d-%d.data" % (10**6 + number, *[10**12] * 3)).touch()
        before = memory(archiver)["VmHWM"]
        archiver.process.send_signal(signal.SIGCONT)
        archiver.wait_for(lambda: memory(archiver)["VmHWM"] > before + 4 * MIB, "it lists the location")
        newest = max(files(place, "archive-00000*.data"))
        archiver.wait_for(lambda: max(files(place, "archive-00000*.data")) > newest, "it stores the next segment")
        expect_bounded_peak(archiver, place)
