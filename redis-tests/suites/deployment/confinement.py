"""A server with the limits of a container: a directory of another user, and little memory."""

import contextlib
import os
import subprocess
import tempfile

from testbed.cluster import CALM
from testbed.harness import Skip, free_port, info
from testbed.machines.memory_limit import MemoryLimit
from testbed.marks import quick

MB = 1 << 20
CACHE = {"maxmemory": "96mb", "maxmemory-policy": "allkeys-lru"}


@contextlib.contextmanager
def limited(context, megabytes):
    context.require_capstan()
    with contextlib.closing(MemoryLimit(megabytes * MB)) as limit:
        if not limit.group:
            raise Skip("needs a control group")
        yield limit.wrap


@quick
def test_the_start_says_how_much_memory_is_needed(context):
    for megabytes, directives, needed in ((128, CACHE, 143), (128, {"cache-memory": "80mb"}, 133), (256, CACHE, None)):
        with limited(context, megabytes) as wrap, context.server(directives, wrap=wrap) as server:
            warning = f"may need {needed} MiB of memory, but has {megabytes}:"
            assert warning in server.log() if needed else "may need" not in server.log(), server.log()


def test_a_full_cache_fits_a_small_limit(context):
    cluster = context.cluster(1, {**CALM, **CACHE}, network="loopback", start=False)
    node = cluster["n1"]
    with limited(context, 128) as node.wrap, contextlib.ExitStack() as stack:
        stack.callback(cluster.kill_all)
        cluster.start().wait_for_leader()
        assert "may need 144 MiB" in node.log()
        client = stack.enter_context(node.connect(timeout=60))
        for batch in range(300):
            replies = client.pipeline([("SET", f"{batch}:{number}", b"x" * 4000) for number in range(100)])
            assert {reply.value for reply in replies} == {b"OK"}
        assert int(info(node)["evicted_keys"]) > 0 and int(info(node)["used_memory_peak"]) < 110 * MB


def test_a_directory_without_access_names_the_user_and_the_remedy(context):
    context.require_capstan()
    unprivileged = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"] if os.geteuid() == 0 else []
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o555)
        for flags in (["--dir", folder], ["--dir", folder + "/a/b"], ["--dir", folder, "--logfile", "log"]):
            done = subprocess.run([*unprivileged, context.program, "--port", str(free_port()), *flags],
                                  capture_output=True, text=True, timeout=60)
            assert done.returncode == 1 and f"chown -R {os.geteuid()}:{os.getegid()} " in done.stderr, done.stderr
