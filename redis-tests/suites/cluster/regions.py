"""The layouts of docs/guide/regions.md, with the page's own commands. The links between sites are slow and lose
packets."""

import itertools
import re
import shutil

from testbed.cluster import error_word
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.nodes.sites import EXAMPLE, THREE_REGIONS, TWO_MACHINES, TWO_SITES, WEAK, Layout, Writers, quoted
from testbed.programs import scratch_folder
from testbed.project.init_command import admin, init


def refuses_strong(node):
    reply = node.call("CONSISTENCY", "STRONG", "TIMEOUT", 200, "SET", "lock:1", node.name)
    assert error_word(reply) in ("CLUSTERDOWN", "UNCERTAIN", "TRYAGAIN"), reply


def destroy(nodes):
    for node in nodes:
        node.kill()
    for node in nodes:
        shutil.rmtree(node.directory)


def cut_and_lose(context, layout, site, voters, alone):
    """The other sites need no help. `site` serves the levels `alone` in a cut, and may lose their last writes."""
    cluster = layout.cluster
    layout.wait_for_voters(voters)
    writers, others = Writers(context, cluster), cluster.others(*site)
    with writers.at(cluster.nodes):
        writers.progress(cluster.nodes)
        cluster.partition(site, others)
        refuses_strong(site[0])
        writers.progress(others, [*WEAK, "STRONG"])
        writers.progress(site, alone)
        cluster.heal()
        writers.progress(cluster.nodes)
    writers.check()
    assert not any(writers.errors[client] for client in itertools.product(cluster.nodes, alone)), writers.errors
    spread = writers.values(site)
    with writers.at(cluster.nodes):
        writers.progress(site, WEAK)
        destroy(site)
        writers.progress(others, [*WEAK, "STRONG"])
        may_be_lost = writers.values(site, alone) - spread
        cluster.launch()
        layout.wait_for_voters(voters)
        writers.progress(cluster.nodes)
    writers.check(may_be_lost)


def fail_over_and_back(context, layout, east_survives):
    cluster, east, west = layout.cluster, layout.sites["east"], layout.sites["west"]
    writers = Writers(context, cluster)
    layout.wait_for_voters(east)
    with writers.at(cluster.nodes):
        writers.progress(cluster.nodes)
        cluster.partition(east, west)
        if east_survives:
            writers.progress(east, [*WEAK, "STRONG"])
        else:
            destroy(east)
        refuses_strong(west[0])
        writers.progress(west, WEAK)
    may_be_lost = writers.values(east, WEAK) | writers.values(cluster.nodes, ["STRONG"])

    for node in west:
        node.terminate()
    flag = quoted("=" + ",".join(node.name for node in west)).removeprefix("--")
    west[0].directives[flag] = []
    members, cluster.members = cluster.members, {node.name: node for node in west}
    cluster.launch()
    del west[0].directives[flag]
    layout.run(quoted("SET voter-dcs west"))
    layout.admin(quoted("status --wait 600"))

    with writers.at(west):
        writers.progress(west)
        if east_survives:
            layout.admin(quoted("export east.rdb"))
            if len(east) == 1:  # the firewall opens too early
                cluster.heal()
                assert east[0].wait_exit() == 0
            destroy(east)
        cluster.members = members
        cluster.heal()
        cluster.launch()
        layout.wait_for_voters(west)
        layout.run(quoted("voter-dcs east").replace("3", str(len(east))))
        with writers.at(east):
            layout.wait_for_voters(east)
            writers.progress(cluster.nodes)
    writers.check(may_be_lost)
    if east_survives:
        spare = context.server()
        layout.admin(quoted("import east.rdb").replace("7501", str(spare.port)), options="")
        assert may_be_lost <= set(writers.stored(spare))
        if context.deep:  # compare takes seconds to rule out that the keys are only changing
            assert "3 differences" in layout.admin(quoted(":7501").replace("7501", str(spare.port)), status=1)


@quick
def test_three_regions(context):
    layout = Layout(context, THREE_REGIONS)
    layout.run(quoted("leader-zone eu"))
    layout.cluster.wait_for_leader(layout.sites["eu"])
    cut_and_lose(context, layout, layout.sites["eu"], layout.cluster.nodes, ["LOCAL"])


def test_the_example_file_loses_its_voters(context):
    layout = Layout(context, TWO_SITES, EXAMPLE if context.deep else EXAMPLE + "shards 1\n")
    fail_over_and_back(context, layout, east_survives=False)


def test_two_machines(context):
    context.require_deep()
    layout = Layout(context, TWO_MACHINES)
    east, west = layout.cluster.nodes
    cut_and_lose(context, layout, [west], [east], WEAK)
    layout.run("FLUSHALL")
    fail_over_and_back(context, layout, east_survives=True)
    layout.run(quoted("consistency=local"))
    wait_for(lambda: b"nearby" in west.call("ACL", "USERS").raw, "the west has the login")
    east.kill()
    with west.connect() as client:
        client.call("AUTH", "nearby", "secret")
        assert client.call("INCR", "visits").value == 1


def test_two_sites(context):
    context.require_deep()
    layout = Layout(context, TWO_SITES)
    cut_and_lose(context, layout, layout.sites["west"], layout.sites["east"], WEAK)
    layout.run("FLUSHALL")
    fail_over_and_back(context, layout, east_survives=True)


def test_init_writes_the_layout_of_the_example_file(context):
    def settings(text):
        return re.findall(r"(?m)^(?:cluster replicas|cluster voter-dcs|eventual-).*", text)

    with scratch_folder() as folder:
        for hosts in ("a@east", "a@east/a b@east/b", "a@east b", "a@north b@west"):
            done = admin(context, "init", "--dir", folder / "c", "--voter-dc", "east", *hosts.split())
            assert done.returncode != 0 and "--voter-dc" in done.stderr and not (folder / "c").exists(), done
        init(context, folder / "c", *TWO_SITES.split()[4:], "e4=10.1.0.4@east/a")
        init(context, folder / "c", "--add", "w4=10.2.0.4@west/a")
        assert settings((folder / "c/w1/capstan.conf").read_text()) == settings(EXAMPLE)
        assert settings((folder / "c/w4/capstan.conf").read_text()) == settings(EXAMPLE)[2:]
