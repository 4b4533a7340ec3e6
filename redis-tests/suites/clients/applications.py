"""Unmodified job queues and a lock library on three nodes, across a failover and across splits."""

import contextlib
import itertools
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

from testbed.clients.node_programs import NODE, install_node_packages
from testbed.cluster import CALM
from testbed.harness import info
from testbed.marks import quick
from testbed.nodes.resharding import begin, slots_by_shard, transfer
from testbed.paths import APPLICATIONS
from testbed.programs import output_of
from testbed.releases.protocol_versions import wait_for_version

IO_THREADS = 2

# Each takes a URL and a number, and prints twice the number.
JOBS = {
    "Celery": [sys.executable, os.path.join(APPLICATIONS, "celery_job.py")],
    "RQ": [sys.executable, os.path.join(APPLICATIONS, "rq_job.py")],
    "Sidekiq": ["ruby", os.path.join(APPLICATIONS, "sidekiq_job.rb")],
    "BullMQ": ["node", os.path.join(NODE, "bullmq_job.mjs")],
    "Redlock": ["node", os.path.join(NODE, "redlock_job.mjs")],
}


def run_jobs(node, number):
    arguments = ["redis://%s:%d" % (node.host, node.port), str(number)]
    with ThreadPoolExecutor(len(JOBS)) as pool:
        printed = dict(zip(JOBS, pool.map(lambda command: output_of(command + arguments), JOBS.values())))
    assert printed == dict.fromkeys(JOBS, "%d\n" % (2 * number))


def run_across_a_failover(context, shards):
    install_node_packages()
    cluster = context.cluster(directives={**CALM, "stall-timeout": "9000", "shards": shards})
    leader = cluster.settle()
    wait_for_version(cluster)
    cluster.wait_until_serves()
    run_jobs(cluster.others(leader)[0], 10)
    leader.kill()
    successor = cluster.wait_for_leader()
    cluster.wait_until_serves()
    run_jobs(cluster.others(leader, successor)[0], 11)
    return cluster


@quick
def test_jobs_run_on_four_shards_across_a_failover(context):
    cluster = run_across_a_failover(context, 4)
    assert sum(int(info(node, "transactions")["transaction_commits"]) for node in cluster.up()) > 0


def test_jobs_run_on_one_shard_across_a_failover(context):
    context.require_deep()
    run_across_a_failover(context, 1)


def test_a_celery_worker_processes_every_job_through_a_split_and_a_merge(context):
    cluster = context.cluster(directives=CALM)
    node = cluster.others(cluster.settle())[0]
    command = [sys.executable, os.path.join(APPLICATIONS, "celery_queue.py"), "redis://%s:%d" % (node.host, node.port)]
    numbers = itertools.count()
    with contextlib.ExitStack() as stack:
        pipe = subprocess.PIPE
        worker = stack.enter_context(subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True))
        stack.callback(worker.kill)  # otherwise a stuck worker holds up the test even after its timeout

        def run_some_jobs():
            jobs = list(itertools.islice(numbers, 5))
            print(*jobs, file=worker.stdin, flush=True)
            assert worker.stdout.readline().split() == [str(2 * job) for job in jobs]

        run_some_jobs()
        for change in (("SPLIT", 0, "AT", 1), ("MERGE", 0, 1)):
            begin(node, *change)
            while transfer(node):
                run_some_jobs()
        run_some_jobs()
        worker.communicate()
    assert worker.returncode == 0 and list(slots_by_shard(node)) == [0]
