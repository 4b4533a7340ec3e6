"""capstan-admin init, and the admin.conf that it writes. production.py runs a cluster from these files."""

import os
import re
import shutil
import subprocess

from testbed.marks import quick
from testbed.programs import output, scratch_folder
from testbed.project.init_command import HOSTS, admin, check_node, files, init


@quick
def test_a_new_cluster(context):
    with scratch_folder() as folder:
        first, second = folder / "first", folder / "it's $(second)"
        assert init(context, f"{first}/", *HOSTS, "--shards", 6) == [
            ("n1", "192.0.2.1:6379"), ("db", "db-2.example.test:7000"), ("n3", "[::3]:7001")]
        check_node(context, first / "n1", first, "-verify_ip", "192.0.2.1")
        check_node(context, first / "db", first, "-verify_hostname", "db-2.example.test")
        check_node(context, first / "n3", first, "-verify_ip", "::3")
        written = files(first)
        for line in ("shards 6", "cluster node n3 [::3]:7001 zone dc1/c", "http-allowed-hosts db-2.example.test"):
            assert line in written["db/capstan.conf"].splitlines()
        assert {path.stat().st_mode & 0o777 for path in folder.rglob("*")} == {0o600, 0o700}
        assert [name for name, text in written.items() if written["ca.key"] in text] == ["ca.key"]
        assert [address for _, address in init(context, second, "::3", "[::2]", "a")] == [
            "[::3]:6379", "[::2]:6379", "a:6379"]
        secrets = ["ca.key", "password", "cluster-secret", "backup.key", "prometheus/capstan-password", "n1/node.key"]
        assert len({each[name] for each in (written, files(second)) for name in secrets}) == 2 * len(secrets)


def test_an_added_node_gets_the_scope_of_its_cluster(context):
    with scratch_folder() as folder:
        for name, line in (("new", "command-scope cluster\n"), ("edited", "command-scope node\n"), ("older", "")):
            init(context, folder / name, "a", "b", "c")
            for path in (folder / name).glob("n*/capstan.conf"):
                assert "\ncommand-scope cluster\n" in path.read_text()
                path.write_text(path.read_text().replace("command-scope cluster\n", line))
            init(context, folder / name, "--add", "d")
            assert "".join(re.findall(r"command-scope.*\n", (folder / name / "n4/capstan.conf").read_text())) == line


def test_sentinel_settings_reach_added_nodes_and_successors(context):
    with scratch_folder() as folder:
        first, successor, refused = folder / "first", folder / "successor", folder / "refused"
        init(context, first, "a", "[::2]:7000", "c", "--sentinel", 'my"master')
        (first / "sentinel-password").write_text('two "words"\r\n')
        init(context, first, "--add", "d")
        init(context, successor, "x", "y", "z", "--secrets-from", first)
        assert "tls-sentinel-port 27000" in files(first)["n2/capstan.conf"].splitlines()
        check_node(context, first / "n2", first, "-verify_ip", "::2")
        for directory, name, host in (first, "n4", "d"), (successor, "n1", "x"):
            check_node(context, directory / name, directory, "-verify_hostname", host)
            assert re.findall(r"(?m)^\S*sentinel.*", files(directory)[name + "/capstan.conf"]) == [
                "tls-sentinel-port 26379", rf'sentinel monitor "my\"master" {host} 6379 2',
                r'sentinel sentinel-pass "two \"words\""']
        for words, cause in ((["c", "--sentinel", "a b"], "without spaces"), (["c:50000", "--sentinel", "m"], "45535"),
                             (["c", "--secrets-from", first, "--shards", 2], "one shard")):
            done = admin(context, "init", "--dir", refused, "a", "b", *words)
            assert done.returncode != 0 and cause in done.stderr and not refused.exists(), done


def test_the_order(context):
    def orders(directory):
        paths = sorted(directory.glob("n*/capstan.conf"))
        return [re.findall(r"(?m)^pipeline-order (.*)", path.read_text()) for path in paths]

    with scratch_folder() as folder:
        plain, keyed = folder / "plain", folder / "keyed"
        init(context, plain, "a", "b", "c")
        init(context, plain, "--add", "d")
        assert orders(plain) == [[]] * 4
        for words in (["a", "b", "c", "--order", "keys"], ["a", "b", "c", "--order", ""],
                      ["--renew", plain, "--order", "key"]):
            done = admin(context, "init", "--dir", keyed, *words)
            assert done.returncode != 0 and "--order" in done.stderr and not keyed.exists(), done
        init(context, keyed, "a", "b", "c", "--order", "key")
        init(context, keyed, "--add", "d")
        init(context, keyed, "--add", "e", "--order", "shard")
        assert orders(keyed) == [["key"]] * 4 + [["shard"]]
        check_node(context, keyed / "n4", keyed, "-verify_hostname", "d")


def test_adding_and_renewing(context):
    with scratch_folder() as folder:
        old, new = folder / "old", folder / "new"
        init(context, old, *HOSTS, "--days", 1)
        with open(old / "n1/capstan.conf", "a") as file:
            file.write("maxclients 500\n")
        before = files(old)
        assert init(context, old, "--add", "::2") == [("n4", "[::2]:6379")]
        assert files(old)["n1/capstan.conf"] == before["n1/capstan.conf"]
        assert files(old)["n4/capstan.conf"].count("cluster join") == 3
        before = files(old)
        names = [name for name, _ in init(context, new, "--renew", old)]
        assert names == ["db", "n1", "n3", "n4"] and files(old) == before
        assert {name for name, _ in files(new).items() ^ before.items()} == {
            f"{name}/node.{kind}" for name in names for kind in ("crt", "key")}
        check_node(context, new / "n4", old, "-verify_ip", "::2")
        output("openssl", "x509", "-checkend", 729 * 86400, "-in", new / "n1/node.crt")
        assert subprocess.run(["openssl", "x509", "-checkend", "90000", "-in", old / "n1/node.crt"]).returncode == 1
        (old / "ca.key").write_text(before["n1/node.key"])
        assert "ca.key" in admin(context, "init", "--dir", old, "--add", "e").stderr and not (old / "n5").exists()


def test_renewing_copies_what_the_user_has_added(context):
    def entries(directory):
        return {str(path.relative_to(directory)): (path.lstat().st_mode, path.is_file() and path.read_bytes())
                for path in directory.rglob("*")}

    with scratch_folder() as folder:
        old, new = folder / "old", folder / "elsewhere/new"
        init(context, old, "a", "b", "c")
        for path in (new.parent, old / "n1/conf.d/empty", old / "templates"):
            path.mkdir(parents=True)
        for name, data in {"users.txt": b"\xff\xfe\0\r", ".hidden": b"", "n1/conf.d/a.conf": b"x", "../outside": b"o",
                           "admin/large": bytes(17 << 20), "templates/capstan.conf": b"maxclients 5"}.items():
            (old / name).write_bytes(data)
        with open(old / "n1/ca.crt", "a") as file:
            file.write("another CA\n")
        shutil.copytree(old / "n1", old / "n1.bak")
        for name, mode in {"users.txt": 0o440, "n1/conf.d/a.conf": 0o755, "n1/conf.d": 0o550, "n2": 0o750}.items():
            (old / name).chmod(mode)
        for name, target in {"n2/conf.d": "../n1/conf.d", "absolute": old / "users.txt", "out": "../outside",
                             "back": "../old/users.txt", "dangling": "nowhere", "loop": "loop", "here": "."}.items():
            (old / name).symlink_to(target)
        before = entries(old)
        assert [name for name, _ in init(context, new, "--renew", old)] == ["n1", "n2", "n3"]
        old.rename(folder / "gone")
        assert {name for name, _ in entries(new).items() ^ before.items()} == {
            f"n{number}/node.{kind}" for number in (1, 2, 3) for kind in ("crt", "key")}
        assert os.readlink(new / "n2/conf.d") == "../n1/conf.d" and new.stat().st_mode & 0o777 == 0o700
        for directory in (new, folder / "gone"):
            (directory / "n1/conf.d").chmod(0o700)


def test_renewing_writes_through_no_link(context):
    with scratch_folder() as folder:
        old = folder / "old"
        init(context, old, "a", "b", "c")
        for name in ("n1", "n2/node.key"):
            (old / name).symlink_to((old / name).rename(folder / os.path.basename(name)))
        before = files(folder)
        os.mkfifo(old / "pipe")
        assert f"{old}/pipe" in admin(context, "init", "--dir", old / "new", "--renew", old).stderr
        (old / "pipe").unlink()
        assert files(folder) == before
        init(context, old / "new", "--renew", old)
        assert before.items() < files(folder).items() and set(os.listdir(old / "new")) == set(os.listdir(old)) - {"new"}
        for name in ("n1", "n2"):
            check_node(context, old / "new" / name, old)


def test_shared_names(context):
    with scratch_folder() as folder:
        old, new, successor = folder / "old", folder / "new", folder / "successor"
        init(context, old, "--shared-name", "LB.example.test", *HOSTS, "--shared-name", "[fd00::9]")
        init(context, old, "--add", "::2")
        init(context, new, "--renew", old, "--shared-name", "192.0.2.1", "--shared-name", "lb.example.test")
        init(context, successor, "a", "b", "c", "--secrets-from", new)
        assert (successor / "shared-names").read_text() == "lb.example.test\nfd00::9\n192.0.2.1\n"
        for node in (old / "n1", old / "n4", new / "db", successor / "n2"):
            check_node(context, node, old, "-verify_hostname", "lb.example.test", "-verify_ip", "fd00::9")
            assert re.search(r"(?m)^http-allowed-hosts.* lb\.example\.test$", (node / "capstan.conf").read_text())
        check_node(context, new / "db", old, "-verify_hostname", "db-2.example.test", "-verify_ip", "192.0.2.1")
        for name in ("", "lb:6379", "*.example.test", "a,DNS:b", "lb@dc1", "0.0.0.0"):
            assert admin(context, "init", "--dir", folder / "x", "--renew", old, "--shared-name", name).returncode == 2
        assert admin(context, "init", "--dir", old, "--add", "e", "--shared-name", "lb").returncode == 2
        for text in ("a,DNS:b", "\n".join(f"lb{i}" for i in range(101))):
            (old / "shared-names").write_text(text)
            assert "shared-names: " in admin(context, "init", "--dir", old, "--add", "e").stderr


def test_numbers_are_decimal(context):
    server = context.server()
    with scratch_folder() as folder:
        for text, number in (("010", 10), ("09", 9), ("+0012", 12), ("0x010", 16)):
            init(context, folder / text, "a", "b", "c", "--shards", text)
            assert f"shards {number}" in (folder / text / "n1/capstan.conf").read_text().splitlines()
        (folder / "admin.conf").write_text(f"port 0{server.port}")
        for options in (["--config", folder / "admin.conf"], ["-p", f"0{server.port}"]):
            assert admin(context, *options, "key", "k", "-n", "09").returncode == 0
        assert admin(context, "-p", f"0{server.port}", "prune", folder, "--keep", "09").returncode != 2
        for arguments in (["key", "k", "-n", ""], ["archive", "--to", folder, "--interval", "nan"],
                          ["compare", "--with", "127.0.0.1:0177777"], ["compare", "--with", "127.0.0.1:0x1f"]):
            assert admin(context, "-p", server.port, *arguments).returncode == 2, arguments


def test_hosts_that_look_like_something_else(context):
    with scratch_folder() as folder:
        assert [address for _, address in init(context, folder / "new", "db4@dc1", "admin:6379@dc1", "backup")] == [
            "db4:6379", "admin:6379", "backup:6379"]
        done = admin(context, "init", "--dir", folder / "new", "--add", "ada@db5", USER="ada")
        assert done.returncode == 2 and "without a user" in done.stderr


def test_a_successor_keeps_what_clients_and_backups_need(context):
    with scratch_folder() as folder:
        init(context, folder / "old", *HOSTS)
        init(context, folder / "new", "a", "b", "c", "--secrets-from", folder / "old")
        old, new = files(folder / "old"), files(folder / "new")
        check_node(context, folder / "new/n2", folder / "old", "-verify_hostname", "b")
        assert new["n1/password"] == old["password"] and new["n1/cluster-secret"] != old["cluster-secret"]
        assert {name for name in new if new[name] == old["backup.key"]} == {"backup.key", "admin/backup.key"}


def test_the_first_node_that_answers_is_used(context):
    stopped, server = context.server(), context.server()
    stopped.kill()
    with scratch_folder() as folder:
        (folder / "admin.conf").write_text(f"nodes 127.0.0.1:{stopped.port} 127.0.0.1:{server.port}")
        assert admin(context, "--config", folder / "admin.conf", "status").returncode == 0
        assert admin(context, "--config", folder / "admin.conf", "-p", stopped.port, "status").returncode == 1


def test_a_failure_changes_nothing(context):
    with scratch_folder() as folder:
        old, new = folder / "old", folder / "new"
        init(context, old, "a", "b", "c")
        (folder / "link").symlink_to("nowhere")
        before = files(folder), sorted(folder.rglob("*"))
        for host in ("", "c\nport 1", "c,DNS:d", "*.c", "c d", "10.0.0.256", "10.1", "0.0.0.0", "::", "[c]:7000", "c:",
                     "c:80", "c:60000", "..=c", "x/y=c", "c@", "root@10.0.0.3", "ç", "c" * 64, "c" * 100_000,
                     "root@db4", "x=ubuntu@db4", "root@db4:7000", "root@db4@dc1", "224.0.0.1", "255.255.255.255",
                     "0.1.2.3", "ff02::1", "fe90::1", "::ffff:10.0.0.3", "010.0.0.3", "c..d", "10.0.0.0/24"):
            assert admin(context, "init", "--dir", new, "a", "b", host).returncode == 2, host
        for arguments in ("a b", "a b c --add d", "--add d --shards 2", "a b c -p 7000", "a b c --shards 0"):
            assert admin(context, "init", "--dir", new, *arguments.split()).returncode == 2, arguments
        for directory, arguments, error in (
            (new, "a b A", "already uses port 6379"), (new, "a b a:7379", "already uses port 7379"),
            (new, "a b 127.0.0.1", "loopback"), (new, "a b admin=c", "cannot be called"),
            (new, "a b n1=c", "two nodes"), (new, "a b password=c", "cannot be called"), (new, "--add d", "ca.crt"),
            (old, "--add c", "n3 already"), (old, "a b c", "exists"), (old, f"--renew {old}", "exists"),
            (folder / "link", "a b c", "exists"), (new / "below", "a b c", "No such file"),
            (new, "127.0.0.1 127.0.0.2 localhost", "already uses"), (new, "a b shared-names=c", "cannot be called"),
            (new, " ".join(f"h{i}" for i in range(1025)), "at most 1024"),
        ):
            done = admin(context, "init", "--dir", directory, *arguments.split())
            assert done.returncode == 1 and error in done.stderr, done
        small_files = ["prlimit", "--fsize=700", "--core=0"]
        assert admin(context, "init", "--dir", new, "a", "b", "c", wrap=small_files).returncode != 0
        assert (files(folder), sorted(folder.rglob("*"))) == before


def test_default_options(context):
    server = context.server({"requirepass": "two #words"})
    with scratch_folder() as folder:
        def run(text, *arguments, **variables):
            (folder / "admin.conf").write_text(f"# comment\r\nport 1\r\nport {server.port}\r\n{text}")
            return admin(context, "--config", folder / "admin.conf", *arguments, **variables)

        assert run("pass two #words", "status").returncode == 0
        assert run("pass wrong", "status", REDISCLI_AUTH="two #words").returncode == 0
        assert run("pass wrong\ntls yes", "status", "-a", "two #words", "--tls=no").returncode == 0
        (folder / "key").write_text("ab" * 32)
        assert run("pass two #words\nkey-file key", "backup", "--from", "", "--to", folder / "b").returncode == 0
        assert "encrypted" in run("", "list", folder / "b").stderr
        for line in ("hunter2", "pass=hunter2 x", "replace yes", "port 0", "tls maybe", "host", "nodes",
                     "nodes hunter2"):
            done = run(line, "status")
            assert done.returncode == 1 and "line 4" in done.stderr and "hunter2" not in done.stderr, done
        assert "tls yes" in run("cacert ca.crt", "status").stderr
        assert "cannot open" in admin(context, "--config", folder / "none", "-p", server.port, "status").stderr
