"""The table of uses in docs/reference/regions.md, with real libraries at two sites, through one cut.

Each use is a generator, which yields to wait for the cut, and again for the merge."""

import contextlib
import json
import os
import re
import subprocess

from testbed.backup.backup_tools import moment
from testbed.clients.levels import rule_of
from testbed.clients.node_programs import NODE, install_node_packages
from testbed.cluster import DEADLINE_S, local
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.monitoring.surveys import survey
from testbed.nodes.sites import quoted
from testbed.project.manual_examples import code_blocks
from testbed.releases.protocol_versions import wait_for_version

STALL_TIMEOUT = 0

(LIMITER_OPTION,) = code_blocks("docs/reference/regions.md", "js")
(LIMITER_SCRIPT,) = re.findall(r"customIncrTtlLuaScript: `(.*?)`", LIMITER_OPTION, re.DOTALL)
SHORT_SESSION_S = 6


def django_cache(url):
    from django.conf import settings

    if not settings.configured:
        settings.configure()
    from django_redis.cache import RedisCache  # reads the settings

    return RedisCache(url, {})


def advice(node):
    return str(survey(node, "HEALTH", "ADVICE")["entries"])


class Site:
    """The applications at one node. Calling it runs an action of site_application.mjs."""

    def __init__(self, node):
        strong, weak = (f"redis://{login}{node.host}:{node.port}" for login in ("", "nearby:secret@"))
        self.node, self.cache = node, django_cache(weak)
        command = ["node", os.path.join(NODE, "site_application.mjs"), strong, weak, LIMITER_SCRIPT]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def __call__(self, *action):
        print(json.dumps(action), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def close(self):
        self.process.kill()
        self.process.communicate()


def exchange_writes(east, west):
    """A node's writes to one shard arrive in order. This reads nothing at STRONG, which would remove expired keys."""
    for source, target in ((east.node, west.node), (west.node, east.node)):
        count = b"%d" % source.call(*local("INCR", source.name)).value
        wait_for(lambda: target.call(*local("GET", source.name)).value == count, "the writes cross", DEADLINE_S)


def sessions(east, west):
    ended, changed = (east("login", "ada", 600) for _ in range(2))
    renewed = east("login", "ada", SHORT_SESSION_S)
    yield
    assert west("visit", renewed) == "ada"
    west("rename", changed, "eve")
    for cookie in (ended, changed):
        east("logout", cookie)
    assert (east("visit", ended), west("visit", ended)) == ("", "ada")
    wait_for(lambda: east.node.call(*local("KEYS", "sess:*")).plain() == [], "the first TTL passes", DEADLINE_S)
    assert (east("visit", renewed), west("visit", renewed)) == ("", "ada")
    yield
    for site in (east, west):
        assert (site("visit", ended), site("visit", changed)) == ("", "eve")
    assert east("visit", renewed) == west("visit", renewed) == "ada"


def rate_limits(east, west):
    assert east("consume", "plain", "open", 1) == 1
    assert "nearby" not in advice(east.node)
    yield
    for site, points in ((east, 90), (west, 3)):
        assert site("consume", "plain", "open", points) == 1 + points
        assert site("consume", "plain", "new", points) == site("consume", "custom", "summed", points) == points
    yield
    for site in (east, west):
        assert [site("consumed", key) for key in ("open", "new", "summed")] == [94, 3, 93]
        assert 0 < site.node.call(*local("TTL", "rlflx:summed")).value <= 600


def caches(east, west):
    keys = ["deleted", "refilled", "both"]
    east.cache.set_many(dict.fromkeys(keys, "old"))
    yield
    east.cache.set("both", "east")
    moment()  # within one millisecond, either write may count as the later one
    west.cache.set_many({"refilled": "west", "both": "west"})
    east.cache.delete_many(["deleted", "refilled"])
    assert east.cache.get_many(keys) == {"both": "east"} and west.cache.get("deleted") == "old"
    yield
    assert east.cache.get_many(keys) == west.cache.get_many(keys) == {"refilled": "west", "both": "west"}


def locks(east, west):
    assert west("lock", "strong", "before") is True
    yield
    assert "LockError" in east("lock", "strong", "before")
    assert east("lock", "strong", "during") is True
    assert "LockError" in west("lock", "strong", "during")
    assert east("lock", "weak", "unsafe") is True and west("lock", "weak", "unsafe") is True
    yield
    assert "LockError" in west("lock", "strong", "during")
    assert west("lock", "strong", "after") is True
    assert '"nearby" seems to make locks weak' in advice(east.node)


def queues(east, west):
    def run_job(site, name):
        assert site("enqueue", name) is True
        wait_for(lambda: name in east("finished") + west("finished"), "the job runs: " + name, DEADLINE_S)

    run_job(west, "before")
    wait_for(lambda: east.node.call("ZCARD", "bull:{jobs}:completed").value == 1, "the job is recorded", DEADLINE_S)
    yield
    run_job(east, "during")
    assert "CLUSTERDOWN" in west("enqueue", "refused")
    yield
    east("stopWorker")
    run_job(west, "after")
    assert sorted(east("finished") + west("finished")) == ["after", "before", "during"]


@quick
def test_five_libraries_through_a_cut(context):
    install_node_packages()
    cluster = context.cluster(2, {"shards": 1, "strong-timeout": 2000}, zones=["east", "west"],
                              lines=["voter-dcs east"])
    wait_for(lambda: all(shard["voters"] == ["n1"] for shard in cluster.wait_for_moves()), "one voter", DEADLINE_S)
    wait_for_version(cluster)
    cluster.retry("n1", *quoted("consistency=local").split())
    wait_for(lambda: all(rule_of(node, "nearby") for node in cluster.nodes), "both sites have the login", DEADLINE_S)
    with contextlib.closing(Site(cluster["n1"])) as east, contextlib.closing(Site(cluster["n2"])) as west:
        uses = [use(east, west) for use in (queues, locks, caches, rate_limits, sessions)]
        for use in uses:
            next(use)
        exchange_writes(east, west)
        cluster.isolate(west.node)
        for use in reversed(uses):  # the short session must be renewed soon after its creation
            next(use)
        cluster.heal()
        exchange_writes(east, west)
        cluster.wait_until_serves()
        for use in uses:
            next(use, None)


def test_a_django_lock_that_misses_its_pattern_is_reported(context):
    node = context.cluster(2, {"shards": 1, "consistency": "local ; lock:* strong"})["n1"]
    assert django_cache(f"redis://{node.host}:{node.port}").lock("lock:x", timeout=600).acquire()
    assert 'default level "LOCAL" seems to make locks weak' in advice(node)
