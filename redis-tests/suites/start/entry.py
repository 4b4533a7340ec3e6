"""The entry points: `./capstan up`, and what can be done to the nodes that it starts."""

import contextlib
import os
import pathlib
import re
import shutil
import socket
import subprocess

from testbed.clients.client_ports import PREFERRED_LEADERS, fields
from testbed.harness import free_port, is_own_port, wait_for
from testbed.marks import quick
from testbed.paths import ROOT
from testbed.project.entry_tree import NODES
from testbed.resp import Connection

KEYS = ["key:%d" % number for number in range(20)]  # of all shards
LEVELS = ["strong", "eventual", "local"]


@contextlib.contextmanager
def listening(port):
    """Somebody else has the port."""
    with socket.socket() as other:
        other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        other.bind(("127.0.0.1", port))
        other.listen()
        yield


def is_free(port):
    with contextlib.suppress(OSError), listening(port):
        return True
    return False


def free_first_port():
    """For `up --port`."""
    offsets = [base + number for base in (0, 100, 10000) for number in range(3)] + [1080]
    candidates = (free_port() for _ in range(1000))
    return next(port for port in candidates if port < 22000 and is_own_port(port + 2) and all(
        is_free(port + offset) for offset in offsets))


def logins(here, name):
    return [level for level in LEVELS if here.accepts(name, "AUTH", level, level)]


def values(here, directive):
    return {here.call(name, "CONFIG", "GET", directive).plain()[1] for name in NODES}


@quick
def test_help_builds_and_starts_nothing(context):
    here = context.tree()
    here.cmake("exit 1")
    os.symlink(os.path.join(ROOT, "bench"), here.path("bench"))
    commands = set(re.findall(r"(?m)^  (\w+)", here.succeeds("--help")))
    assert {"up", "down", "fmt"} < commands
    for command in commands:
        assert here.succeeds(command, "--help").startswith("usage: ./capstan " + command)
    said = here.succeeds("up", "--nodes", "5", "-h")
    assert "--port N" in said and "kill N" not in said, said
    assert "--peer" in here.succeeds("bench", "levels", "--help")
    here.refuses("fly", "--help")
    assert not os.path.exists(here.path("data"))


def test_bench_installs_and_builds_only_what_it_needs(context):
    here = context.tree()
    here.cmake(f'echo "$@" >>{here.path("asked")}')
    here.program("dpkg-query", f'echo "$@" >>{here.path("asked")}; echo installed')
    os.mkdir(here.path("bench"))
    open(here.path("bench/levels.py"), "w").close()
    here.succeeds("bench")
    with open(here.path("asked")) as file:
        asked = set(file.read().split())
    assert {"redis-server", "bin/capstan-server", "bin/capstan-bench"} <= asked
    assert not asked & {"prometheus", "ruby-sidekiq", "python3-pytest", "libboost-test-dev", "bin/capstan-admin"}


def test_a_cluster_keeps_its_chosen_ports(context):
    here = context.tree()
    with listening(here.ports["n2"]):
        assert "--port" in here.refuses("up")
    first = free_first_port()
    here.ports = dict(zip(NODES, range(first, first + 3)))
    assert "http://127.0.0.1:%d/" % (first + 1080) in here.succeeds("up", "--port", str(first))
    assert values(here, "redirect-port") == {b"%d" % (port + 100) for port in here.ports.values()}
    assert "already running" in here.succeeds("up", "--port", str(first))
    here.succeeds("down")
    os.remove(here.path("data/n1/capstan.conf"))
    assert "a cluster with --port %d" % first in here.refuses("up", "--port", str(first + 1))
    assert "redis://local:local@127.0.0.1:%d" % first in here.succeeds("up")
    assert values(here, "command-scope") == {b"cluster"}


def test_a_single_node_with_a_port_and_a_password(context):
    here = context.tree()
    port = here.ports["data"] = free_first_port()
    with listening(port):
        assert "port %d is taken" % port in here.refuses("up", "--single", "--port", str(port))
    here.variables = {"CAPSTAN_REQUIREPASS": "secret"}
    assert "redis://" not in here.succeeds("up", "--single") and logins(here, "data") == []
    assert "runs on port %d" % port in here.refuses("up", "--single", "--port", str(port + 1))
    here.succeeds("down")
    here.variables = {}
    here.succeeds("up", "--single")
    assert here.accepts("data", "ACL", "SETUSER", "strong", "resetpass", ">own")
    assert re.findall(r"redis://(\w+)", here.succeeds("up", "--single")) == LEVELS[1:]
    assert here.accepts("data", "CONFIG", "SET", "requirepass", "secret")
    here.variables = {"REDISCLI_AUTH": "secret"}
    assert "redis://" not in here.succeeds("up", "--single") and logins(here, "data") == []
    assert here.accepts("data", "AUTH", "strong", "own")


def test_a_password_ends_the_logins_of_a_cluster(context):
    here = context.tree()
    here.succeeds("up")
    for is_stored in (False, True):
        assert logins(here, "n1") == LEVELS
        if is_stored:
            wait_for(lambda: here.accepts("n1", "ACL", "SETUSER", "app"), "all users are stored", 30.0)
        for change in (lambda text: text + "requirepass secret\n", lambda text: text.replace("requirepass secret", "")):
            here.succeeds("down")
            for name in NODES:
                here.edit("data/%s/capstan.conf" % name, change)
            said = here.succeeds("up")
            if here.call("n1", "PING").is_error:
                assert "redis://" not in said and "WARNING" not in said, said
                assert not any(logins(here, name) for name in NODES)


def test_older_data_get_no_logins_and_keep_their_scope(context):
    here = context.tree()
    os.makedirs(here.path("data/n1"))
    shutil.copy(here.path("conf/three-nodes/n1.conf"), here.path("data/n1/capstan.conf"))
    assert "redis://" not in here.succeeds("up")
    assert not any(logins(here, name) for name in NODES)
    assert not any("command-scope" in pathlib.Path(here.path(f"data/{name}/capstan.conf")).read_text() for name in NODES)
    here.succeeds("up", "--order", "key")
    assert values(here, "pipeline-order") == {b"key"}


def test_a_single_node(context):
    here = context.tree()
    said = here.succeeds("up", "--single")
    port = int(re.search(r"redis-cli -p (\d+)", said)[1])
    with Connection(port) as client:
        assert client.call("SET", "k", "v").raw == b"+OK\r\n"
    assert here.nodes() == {"data": ("127.0.0.1:%d" % port, str(here.pids()[0]), "running", "leads 1 of 1")}
    again = here.succeeds("up", "--single")
    assert "already running" in again and said in again, again
    here.succeeds("down")
    assert here.pids() == [] and here.state("data") == "down"
    here.refuses("down")
    port = int(re.search(r"redis-cli -p (\d+)", here.succeeds("up", "--single"))[1])
    with Connection(port) as client:
        assert client.call("GET", "k").value == b"v"


def test_data_of_one_node_and_of_three_are_not_mixed(context):
    here = context.tree()
    os.makedirs(here.path("data/shards"))
    assert "up --single" in here.refuses("up")
    os.rename(here.path("data"), here.path("data.single"))
    os.makedirs(here.path("data/n1/shards"))
    assert "`./capstan up` goes on" in here.refuses("up", "--single")
    assert here.pids() == []


def test_what_is_not_there_is_refused(context):
    here = context.tree()
    for words in (["kill"], ["pause", "4"], ["start", "x"], ["kill", "1"], ["up", "2"], ["down"]):
        said = here.refuses(*words)
        assert said.startswith("capstan: "), said
    assert here.refuses("fly").startswith("usage:")


def test_a_port_that_is_taken(context):
    """Whatever the port is for: nothing is started, and the message says which one it is."""
    here = context.tree()
    for port in (here.ports["n3"], here.peer_ports["n2"]):
        with listening(port):
            assert "port %d" % port in here.refuses("up")
        assert here.pids() == []


def test_one_node_that_does_not_start_stops_the_others(context):
    here = context.tree()
    here.edit("conf/three-nodes/n3.conf", lambda text: text + "nosuchdirective 1\n")
    said = here.refuses("up")
    assert "nosuchdirective" in said and "n3" in said, said
    assert here.pids() == []


def test_three_nodes(context):
    """What is written to one is read from another; they stop, and start again with what they had."""
    here = context.tree()
    said = here.succeeds("up")
    assert "redis-cli -p %d" % here.ports["n1"] in said and "./capstan down" in said, said
    wait_for(lambda: here.leads(1), "the one shard is led", 60.0)
    assert {state for _, _, state, _ in here.nodes().values()} == {"running"}
    assert here.call("n1", "SET", "k", "v").raw == b"+OK\r\n"
    assert here.call("n3", "GET", "k").value == b"v"
    for level, login in zip(LEVELS, re.findall(r"redis://\S+", said), strict=True):
        info = subprocess.check_output(["redis-cli", "-u", login, "CLIENT", "INFO"], text=True)
        assert "consistency=" + level in info
    assert logins(here, "n3") == LEVELS and values(here, "command-scope") == {b"cluster"}
    url = said.split("console:")[1].split()[0]
    assert b'"value":"v"' in subprocess.check_output(["curl", "-s", "--noproxy", "*", url + "kv/k"])
    assert "already running" in here.succeeds("up")
    assert here.accepts("n1", "CONFIG", "REWRITE")
    here.succeeds("down")
    assert here.pids() == []
    here.succeeds("up")
    assert here.call("n2", "GET", "k").value == b"v"
    assert logins(here, "n1") == logins(here, "n2") == LEVELS


def test_redis_benchmark(context):
    """All that it does by default, against any node and as a client of a cluster."""
    here = context.tree()
    here.succeeds("up", "--shards", "3")

    def leaders():
        return tuple((fields(row)["leader"] or b"").decode() for row in here.call("n1", "CAPSTAN", "SHARDS").plain())

    wait_for(lambda: leaders() == PREFERRED_LEADERS, "each leads the shard that it will keep", 60.0)
    for name in NODES:
        here.benchmark(name)
    assert "3 master" in here.benchmark("n1", "--cluster")


def loses(context, command, state):
    """A leader goes; the others take over its shards and go on; it comes back and has what was written meanwhile."""
    here = context.tree()
    here.succeeds("up", "--shards", "3")
    leads = wait_for(here.leads, "every shard is led", 60.0)
    lost = max(leads, key=leads.get)
    here.succeeds(command, lost)
    assert here.state(lost) == state
    here.refuses("pause", lost)
    other = next(name for name in NODES if name != lost)
    words = [word for key in KEYS for word in (key, "v")]
    wait_for(lambda: here.accepts(other, "MSET", *words), "the others lead all shards", 30.0)
    assert lost not in wait_for(here.leads, "the others say so", 30.0)
    here.succeeds("start", lost[1:])
    assert here.state(lost) == "running"
    here.refuses("start", lost)
    there = [b"v"] * len(KEYS)
    wait_for(lambda: here.call(lost, "MGET", *KEYS).plain() == there, "it serves what was written meanwhile", 30.0)
    wait_for(here.leads, "all of them agree again", 30.0)


def test_a_leader_is_killed(context):
    loses(context, "kill", "down")


def test_a_leader_is_paused(context):
    loses(context, "pause", "paused")


def test_paused_nodes_stop_and_come_up_with_the_others(context):
    here = context.tree()
    here.succeeds("up")
    here.succeeds("pause", "2")
    here.succeeds("kill", "3")
    here.succeeds("up")
    assert {state for _, _, state, _ in here.nodes().values()} == {"running"}
    here.succeeds("pause", "2")
    here.succeeds("down")
    assert here.pids() == []


def test_bad_options_of_up_change_nothing(context):
    here = context.tree()
    for option in ("--nodes", "--shards"):
        for value in ([], [""], ["0"], ["-1"], ["x"], ["1.5"], ["08"], ["16385"], ["9" * 30]):
            assert option + " takes a number from 1 to" in here.refuses("up", option, *value)
    for value in ([], [""], ["1023"], ["55001"], ["07001"], ["7001x"], ["--single"], ["9" * 30]):
        assert "--port takes a number from 1024 to" in here.refuses("up", "--port", *value)
    assert "cannot be combined" in here.refuses("up", "--single", "--nodes", "3")
    assert not os.path.exists(here.path("data"))


def test_the_order_of_new_and_running_nodes(context):
    here = context.tree()

    def orders():
        return values(here, "pipeline-order")

    for value in ([], [""], ["keys"], ["key\nport 1"], ["--single"]):
        assert "--order takes connection, key" in here.refuses("up", "--order", *value)
    assert "cannot be combined" in here.refuses("up", "--single", "--order", "key")
    assert not os.path.exists(here.path("data"))
    here.succeeds("up", "--order", "strong")
    assert orders() == {b"strong"}
    here.succeeds("pause", "2")
    here.succeeds("kill", "3")
    here.succeeds("up", "--order", "key")
    assert orders() == {b"key"}
    here.succeeds("down")
    here.succeeds("up")
    assert orders() == {b"key"}
    here.succeeds("down")
    here.succeeds("up", "--order", "shard")  # the cluster has stored another
    assert orders() == {b"shard"}
    with open(here.path("data/n1/capstan.conf"), encoding="utf-8") as file:
        assert file.read().count("pipeline-order") == 1


def test_one_shard_after_an_interrupted_up(context):
    here = context.tree()
    with listening(here.ports["n2"]):
        here.refuses("up", "--shards", "3")
    here.succeeds("up", "--shards", "1")
    assert here.call("n1", "MSETNX", *(word for key in KEYS for word in (key, "v"))).value == 1
    assert here.call("n1", "CONFIG", "REWRITE").raw == b"+OK\r\n"
    assert "already running" in here.succeeds("up", "--shards", "1", "--nodes", "3")
    assert "--shards 1" in here.refuses("up", "--shards", "3")
    assert "--nodes 3" in here.refuses("up", "--nodes", "5")


def test_a_cluster_keeps_its_shards(context):
    here = context.tree()
    here.succeeds("up", "--shards", "3")
    wait_for(lambda: here.accepts("n1", "MSET", *(word for key in KEYS for word in (key, "v"))), "a write", 30.0)
    for lost_configurations in ((), NODES):
        here.succeeds("down")
        for name in lost_configurations:
            os.remove(here.path("data/%s/capstan.conf" % name))
        here.succeeds("up")
        wait_for(lambda: here.leads(3), "every shard is led", 60.0)
        wait_for(lambda: here.call("n2", "MGET", *KEYS).plain() == [b"v"] * len(KEYS), "the keys are there", 30.0)


def test_up_after_a_split(context):
    here = context.tree()
    here.succeeds("up")
    wait_for(lambda: here.accepts("n1", "CAPSTAN", "SPLIT", "0"), "the split starts", 30.0)
    wait_for(lambda: here.leads(2), "both shards are led", 60.0)
    here.succeeds("down")
    assert "--shards 2" in here.refuses("up", "--shards", "3")
    here.succeeds("up", "--shards", "2")
    wait_for(lambda: here.leads(2), "both shards are led again", 60.0)
    assert "already running" in here.succeeds("up", "--shards", "1")


def test_five_nodes(context):
    here = context.tree()
    here.use_consecutive_ports(5)
    here.succeeds("up", "--nodes", "5", "--shards", "2")
    wait_for(lambda: here.accepts("n5", "SET", "k", "v"), "n5 takes a write", 30.0)
    here.succeeds("kill", "5")
    here.succeeds("pause", "4")
    assert [row[2] for row in here.nodes().values()] == ["running"] * 3 + ["paused", "down"]
    assert "from 1 to 5" in here.refuses("kill", "6")
    here.succeeds("start", "5")
    here.succeeds("down")
    assert here.pids() == []
    os.remove(here.path("data/n1/capstan.conf"))
    here.succeeds("up")
    assert len(here.pids()) == 5
    here.succeeds("down")
    for name in here.ports:
        os.remove(here.path("data/%s/capstan.conf" % name))
    here.succeeds("up")
    assert len(here.pids()) == 5
    assert here.call("n1", "CONFIG", "GET", "shards").plain() == [b"shards", b"2"]
    wait_for(lambda: here.call("n4", "GET", "k").value == b"v", "the data are still there", 30.0)


def test_a_cluster_of_one(context):
    here = context.tree()
    here.use_consecutive_ports(1)
    here.succeeds("up", "--nodes", "1")
    assert list(here.nodes()) == ["n1"]
    assert here.accepts("n1", "SET", "k", "v")


def test_a_single_node_keeps_its_shards(context):
    here = context.tree()
    here.succeeds("up", "--single", "--shards", "2")
    here.succeeds("down")
    assert "--shards 2" in here.refuses("up", "--single", "--shards", "1")
    here.succeeds("up", "--single")
    assert here.nodes()["data"][3] == "leads 2 of 2"


def test_building_without_apt(context):
    here = context.tree()
    here.hide_programs("apt-get", "dpkg-query", "mold", "ccache")
    here.cmake('echo "cmake $*"')
    assert "cmake --build" in here.succeeds("build")
    here.program("pkg-config", 'case "$*" in *lmdb) exit 1;; esac; exec %s "$@"' % shutil.which("pkg-config"))
    here.hide_programs("ninja")
    said = here.refuses("build")
    assert said.endswith("packages: ninja-build liblmdb-dev\n"), said


def test_up_builds_only_the_server_and_prints_one_line_of_progress(context):
    here = context.tree()
    here.cmake('echo "cmake $*"; for n in $(seq 300); do echo "[$n/300] Building"; done')
    said = here.succeeds("up", "--single")
    assert "--target bin/capstan-server\n" in said and "Building" not in said, said
    assert "\nbuilding in build/release: 10% 20% 30% 40% 50% 60% 70% 80% 90% 100%\n" in said, said


def test_up_installs_only_what_the_server_needs(context):
    here = context.tree()
    here.hide_programs("apt-get", "dpkg-query")
    here.cmake('echo "$*" >>cmake-calls')
    tool_libraries = "*curl|*pugixml|*zstd|*zlib|*hiredis"
    here.program("pkg-config", 'case "$*" in %s) exit 1;; esac' % tool_libraries)
    here.succeeds("up", "--single")
    with open(here.path("cmake-calls"), encoding="utf-8") as calls:
        assert "-DCAPSTAN_TOOLS=OFF -DCAPSTAN_TESTS=OFF\n" in calls.read()
    assert here.refuses("build").endswith("packages: libcurl4-openssl-dev libpugixml-dev libzstd-dev zlib1g-dev\n")


def test_up_works_after_the_tools_could_not_be_configured(context):
    here = context.tree()
    here.cmake('echo "$*" >>cmake-calls; case "$*" in *TOOLS=ON*) exit 1;; esac; touch build/release/build.ninja')
    here.succeeds("up", "--single")
    here.succeeds("down")
    here.refuses("build")
    os.remove(here.path("cmake-calls"))
    here.succeeds("up", "--single")
    with open(here.path("cmake-calls"), encoding="utf-8") as calls:
        assert "-DCAPSTAN_TOOLS=OFF" in calls.read()


def test_an_old_or_missing_toolchain_is_named(context):
    here = context.tree()
    os.symlink(os.path.join(ROOT, ".ci"), here.path(".ci"))
    here.program("node", "echo v18.19.0")
    assert "needs Node.js 26 or later, and found 18.19.0" in here.refuses("test")
    here.program("g++", "echo 12")
    assert "needs GCC 16 or later, and found 12" in here.refuses("up")
    here.cmake("exit 0", version="3.25.1")
    assert "needs CMake 4.4 or later, and found 3.25.1" in here.refuses("up")
    here.hide_programs("cmake")
    assert "needs CMake 4.4 or later, and found none" in here.refuses("up")
    here.cmake("exit 0", version="4.10.0")
    here.program("g++", "echo 17.1.0")
    here.succeeds("build")


def test_a_bad_number_of_jobs_is_refused(context):
    here = context.tree()
    for jobs in ("abc", "1.5", "08", "0", "-1"):
        here.variables = {"JOBS": jobs}
        assert "JOBS takes a number from 1" in here.refuses("build")


def test_warnings_are_errors_only_if_strict(context):
    here = context.tree()
    here.cmake('echo "$*"')
    for variables, expected in (({"CI": "true"}, "OFF"), ({"CAPSTAN_STRICT": "yes"}, "ON")):
        here.variables = variables
        here.succeeds("build")
        with open(here.path("build/release.configure.log"), encoding="utf-8") as log:
            assert "-DCAPSTAN_WERROR=" + expected in log.read()
    here.variables = {"CAPSTAN_STRICT": "1"}
    assert "yes or no" in here.refuses("build")


def test_a_pattern_selects_tests(context):
    here = context.tree()
    os.symlink(os.path.join(ROOT, "bench"), here.path("bench"))  # one suite imports from it
    os.symlink(os.path.join(ROOT, ".ci"), here.path(".ci"))
    with open(here.path("build/release/CTestTestfile.cmake"), "w", encoding="ascii") as file:
        for name, program in (("sample/good_test", "true"), ("sample/bad_test", "false")):
            file.write('add_test("%s" "%s")\n' % (name, shutil.which(program)))
    said = here.succeeds("test", "sample/good", "bad_options_*_up")
    assert "entry.py::bad_options_of_up" in said and said.endswith("\n0 skipped, 2 passed, 0 failed\n"), said
    assert here.refuses("test", "sample/").endswith("\n0 skipped, 1 passed, 1 failed\n")
    assert 'no test has "misspelt"' in here.refuses("test", "misspelt")
    assert "--deep" in here.refuses("test", "--fast")
    here.hide_programs("apt-get", "dpkg-query", "sidekiq")
    assert here.succeeds("test", "sample/good_test").endswith("\n0 skipped, 1 passed, 0 failed\n")
    assert "ruby-sidekiq" in here.refuses("test", "bad_options_*_up")
