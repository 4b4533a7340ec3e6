"""The options of capstan-admin init that change an existing directory. production.py runs the results."""

import concurrent.futures
import json
import re
import shutil

import yaml

from testbed.marks import quick
from testbed.programs import scratch_folder
from testbed.project.init_command import HOSTS, admin, check_node, files, init

ADMIN, TARGETS = "admin/admin.conf", "prometheus/capstan-nodes.yml"


def edit(context, directory, *arguments):
    done = admin(context, "--json", "init", "--dir", directory, *arguments)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def named(directory, name, directive):
    return re.findall(rf"(?m)^cluster {directive} (\S+)", (directory / name / "capstan.conf").read_text())


@quick
def test_replacing_a_node(context):
    with scratch_folder() as folder:
        directory = folder / "cluster"
        init(context, directory, *HOSTS)
        assert edit(context, directory, "--add", "d")["changed"] == [ADMIN, TARGETS]
        assert named(directory, "n1", "node") == ["n1", "db", "n3"] and not named(directory, "n1", "join")
        old = files(directory / "n3")
        assert len(edit(context, directory, "--remove", "n3")["changed"]) == 5
        assert files(directory / ".removed-n3") == old and not (directory / "n3").exists()
        init(context, directory, "--add", "n3=::5")
        addresses = {"n1": "192.0.2.1:6379", "db": "db-2.example.test:7000", "n4": "d:6379", "n3": "[::5]:6379"}
        assert f"nodes {' '.join(addresses.values())}\n" in (directory / ADMIN).read_text()
        assert yaml.safe_load((directory / TARGETS).read_text()) == [
            {"targets": ["192.0.2.1:8379", "db-2.example.test:9000", "d:8379", "[::5]:8379"]}]
        for name, own in addresses.items():
            assert sorted([own, *named(directory, name, "join")]) == sorted(addresses.values())
            assert named(directory, name, "node") == [name]
            check_node(context, directory / name, directory)
        for name in ("n3", "n4"):
            edit(context, directory, "--remove", name)
        assert files(directory / ".removed-n3") == old
        assert "add a node first" in admin(context, "init", "--dir", directory, "--remove", "db").stderr


def test_edits_of_the_user_stay(context):
    with scratch_folder() as folder:
        directory = folder / "cluster"
        init(context, directory, "a", "b", "c")
        (directory / TARGETS).unlink()  # as in release 0.4
        texts = {
            ADMIN: "# nodes c:6379\r\nnodes c:6379\r\n nodes a:6379 bc:6379 %s \r\ntimeout 5",
            "prometheus/prometheus.yml": "# c:8379\nscrape_configs:\n- static_configs:\n  - targets:\n"
                                         "    - a:8379  # mine\n%s  - targets: ['bc:8379']\n"}
        (directory / ADMIN).unlink()
        (directory / ADMIN).symlink_to(folder / "linked")
        for (name, text), value in zip(texts.items(), ("c:6379", "    - 'c:8379'\n")):
            (directory / name).write_bytes((text % value).encode())
            (directory / name).chmod(0o640)
        with open(directory / "n1/capstan.conf", "a") as file:
            file.write("cluster join lb:6379\n# cluster node n3 c:6379\nmaxclients 5")
        for arguments in (("--remove", "n3"), ("--add", "d")):
            assert edit(context, directory, *arguments)["skipped"] == []
        for (name, text), value in zip(texts.items(), ("d:6379", '    - "d:8379"\n')):
            assert (directory / name).read_bytes().decode() == text % value
            assert (directory / name).stat().st_mode & 0o777 == 0o640
        assert (directory / ADMIN).is_symlink() and named(directory, "n1", "join") == ["lb:6379", "b:6379", "d:6379"]
        assert (directory / "n1/capstan.conf").read_text().endswith("\n# cluster node n3 c:6379\nmaxclients 5")

        (directory / ADMIN).write_text("nodes lb:6379\n")
        (directory / TARGETS).write_text("- targets: [a:8379, b:8379]\n")
        assert edit(context, directory, "--add", "e")["skipped"] == [ADMIN, TARGETS]
        assert f"Warning: {TARGETS} is unchanged" in admin(context, "init", "--dir", directory, "--remove", "n2").stdout


def test_a_killed_run_can_be_repeated(context):
    def without_keys(directory):
        return {name: text for name, text in files(directory).items() if "/node." not in name}

    with scratch_folder() as folder:
        init(context, folder / "start", "a", "b", "c")
        for number, arguments in enumerate((("--add", "d"), ("--remove", "n2"))):
            whole = shutil.copytree(folder / "start", folder / f"whole{number}")
            changed = edit(context, whole, *arguments)["changed"]
            for done in range(len(changed) + 1):  # the folder itself comes last
                killed = shutil.copytree(folder / "start", folder / f"killed{number}-{done}")
                for name in changed[:done]:
                    shutil.copy(whole / name, killed / name)
                edit(context, killed, *arguments)
                assert without_keys(killed) == without_keys(whole)


def test_runs_at_the_same_time(context):
    with scratch_folder() as folder, concurrent.futures.ThreadPoolExecutor(4) as pool:
        init(context, folder / "cluster", "a", "b", "c")
        list(pool.map(lambda host: edit(context, folder / "cluster", "--add", host), "defg"))
        assert len(yaml.safe_load((folder / "cluster" / TARGETS).read_text())[0]["targets"]) == 7


def test_a_new_secret(context):
    with scratch_folder() as folder:
        directory = folder / "cluster"
        init(context, directory, "a", "b", "c")
        before = files(directory)
        edit(context, directory, "--rotate-secret")
        changed = dict(files(directory).items() - before.items())
        assert set(changed) == {f"{name}cluster-secret" for name in ("", "n1/", "n2/", "n3/")}
        assert len(set(changed.values())) == 1 and len(changed["cluster-secret"]) == len(before["cluster-secret"])


def test_a_failure_changes_nothing(context):
    with scratch_folder() as folder:
        directory = folder / "cluster"
        init(context, directory, "a", "b", "c")
        (directory / "n4").write_text("a file of the user's")
        config = directory / "n3/capstan.conf"
        config.write_text(config.read_text().replace("/etc/capstan/cluster-secret", "/etc/capstan/new-secret"))
        before = files(directory)
        for arguments, status, error in (
            ("--add d", 1, "exists"), ("--remove n4", 1, "no folder"), ("--remove admin", 1, "no folder"),
            ("--rotate-secret", 1, "n3/capstan.conf lacks"), ("--remove ../n1", 2, "name"),
            ("--remove n1 --add d", 2, "excludes"), ("--rotate-secret --days 5", 2, "excludes"),
        ):
            done = admin(context, "init", "--dir", directory, *arguments.split())
            assert done.returncode == status and error in done.stderr, done
        small_files = ["prlimit", "--fsize=500", "--core=0"]
        for arguments in (("--remove", "n1"), ("--add", "n5=e")):
            assert admin(context, "init", "--dir", directory, *arguments, wrap=small_files).returncode != 0
        assert files(directory) == before
        config.unlink()  # the node must not be skipped, and so keep the old secret
        assert "n3/capstan.conf" in admin(context, "init", "--dir", directory, "--rotate-secret").stderr
