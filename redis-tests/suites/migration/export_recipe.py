"""The manual's recipe for moving to Capstan and back, under a job queue."""

import os
import pathlib
import re
import subprocess

from testbed.load import Load
from testbed.marks import quick
from testbed.migration.export_tools import Exporter
from testbed.migration.import_tools import DEADLINE_S, SOURCE, Importer, address
from testbed.workloads.sample_data import as_map, run_all

MANUAL = pathlib.Path(__file__).parents[3] / "docs/guide/migration.md"
DISPATCH = """local job = redis.call('RPOP', KEYS[1])
    if job then redis.call('XADD', KEYS[2], '*', 'job', job) end"""


class Queue:
    """Jobs pass a list and a consumer group. Some wait at each stage whenever the application moves."""

    def __init__(self):
        self.submitted = 0

    def step(self, server, submits=4):
        jobs = range(self.submitted, self.submitted + submits)
        *_, pending = run_all(server, [
            *[["LPUSH", "waiting", job] for job in jobs], *[["EVAL", DISPATCH, 2, "waiting", "jobs"]] * 3,
            "XREADGROUP GROUP workers w COUNT 2 STREAMS jobs >".split(), ["SET", "lease", "w", "EX", 600],
            "XREADGROUP GROUP workers w COUNT 1 STREAMS jobs 0".split()])
        self.submitted += submits
        for entry, (_, job) in pending[0][1]:
            run_all(server, [["MULTI"], ["XACK", "jobs", "workers", entry], ["XDEL", "jobs", entry],
                             ["HINCRBY", "done", job, 1], ["EXEC"]])
        return pending[0][1]


@quick
def test_there_and_back(context):
    capstan = context.elastic_cluster(3, shards=2).nodes[0]
    redis, queue = context.reference_server(SOURCE), Queue()
    recipe = MANUAL.read_text().split("## Cut over")[1].split("**To stay with Capstan")[0]
    lines = re.findall(r"(?m)^ *capstan-admin (.*)", recipe.replace("127.0.0.1:6379", address(redis)))
    there, check, cut_over, _, back, cut_back = map(str.split, lines)  # from_sentinel.py runs the fourth
    assert there[0] == "import" and back[:3] == ["export", "--to", address(redis)]
    admin = [os.path.join(os.path.dirname(context.program), "capstan-admin")]
    admin += ["-h", capstan.host, "-p", str(capstan.port)]

    def move(server, tool, ending):
        with tool, Load().repeat(queue.step, server, pause_s=0.02) as load:
            tool.wait_following()
            load.wait_for_growth(lambda: [queue.submitted], 40, "jobs")
            load.stop()
            for command in check, ending:
                done = subprocess.run(admin + command, capture_output=True, text=True, timeout=DEADLINE_S, check=False)
                assert done.returncode == 0, done
            assert tool.report()["ok"]

    run_all(redis, ["XGROUP CREATE jobs workers 0 MKSTREAM".split()])
    queue.step(redis)
    move(redis, Importer(context, capstan, *there[1:]), cut_over)
    queue.step(capstan)
    move(capstan, Exporter(context, capstan, redis, *back[3:]), cut_back)
    assert 0 < redis.call("TTL", "lease").value <= 600
    while queue.step(redis, submits=0):
        pass
    assert as_map(redis.call("HGETALL", "done").plain()) == {b"%d" % job: b"1" for job in range(queue.submitted)}
    assert sorted(redis.call("KEYS", "*").plain()) == [b"done", b"jobs", b"lease"]
