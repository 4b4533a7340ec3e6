"""Runs every block of commands in docs/guide/production.md and then in docs/reference/runbook.md, in order, on
testbed/machines/machines.py, which has stand-ins for the machines, ssh, scp, apt-get and systemctl. The package comes
from CPack on the existing build. If the test's files are on tmpfs or an overlay, `--strict` replaces `--production`.
The procedures of docs/guide/cluster.md run on the same machines."""

import contextlib
import pathlib
import re
import subprocess
import sys

from testbed.harness import wait_for
from testbed.machines.machines import machines
from testbed.marks import quick
from testbed.paths import ROOT
from testbed.programs import output, require
from testbed.project.packages import make_archive, make_package

PAGES = ("docs/guide/production.md", "docs/reference/runbook.md")
ADMIN, REDIS = "10.0.0.10", "10.0.0.9"
AT_REDIS = f"REDISCLI_AUTH=REDIS_PASSWORD redis-cli -h {REDIS} "
AT_CLUSTER = "REDISCLI_AUTH=APP_PASSWORD redis-cli --user app --tls --cacert cluster/ca.crt -h 10.0.0.%d "
SENTINEL_CLIENTS = """
from redis.sentinel import Sentinel
tls = {"ssl": True, "ssl_ca_certs": "cluster/ca.crt"}
app, cache = ({"username": user, "password": user.upper() + "_PASSWORD"} for user in ("app", "cache"))
for login in app, cache, {"password": open("cluster/sentinel-password").read().strip()}:
    sentinel = Sentinel([(f"10.0.0.{number}", 26379) for number in (1, 2, 3)], sentinel_kwargs={**tls, **login})
    events = sentinel.sentinels[0].pubsub()
    events.subscribe("+switch-master")
    assert events.get_message(timeout=60)["type"] == "subscribe"
    count = sentinel.master_for("mymaster", **tls, **app).incr("cache:logins")
print(count)
"""


def blocks_of(pages, folder):
    """Returns the blocks of commands, each with its heading."""
    text = "".join(pathlib.Path(ROOT, page).read_text() for page in pages).replace("./capstan package\n", "")
    if output("stat", "-fc", "%T", folder).strip() in ("tmpfs", "overlayfs"):
        text = text.replace("--production", "--strict")
    return [(section.split("\n")[0], block) for section in re.split(r"(?m)^#+ ", text)
            for block in re.findall(r"(?s)```\w*\n(.*?)```", section)]


class Reader:
    def __init__(self, site):
        self.site = site
        self.blocks = blocks_of(PAGES, site.folder)

    def run(self, script):
        return self.site.run(ADMIN, script).strip()

    def follow(self, heading):
        assert self.blocks[0][0] == heading
        text = ""
        while self.blocks and self.blocks[0][0] == heading:
            block = self.blocks.pop(0)[1]
            text += self.with_second_terminal(block) if block.endswith("--follow\n") else self.run(block) + "\n"
        print(text)
        return text

    def procedure(self, heading):
        return [block for title, block in blocks_of(["docs/guide/cluster.md"], self.site.folder) if title == heading]

    def change_the_nodes(self, *blocks):
        for block in (*blocks, *self.procedure("Updating the lists of nodes")):
            self.run(block)

    def skip_to(self, heading):
        del self.blocks[:[title for title, _ in self.blocks].index(heading)]

    def with_second_terminal(self, block):
        """Runs the next two blocks meanwhile, which compare and cut over."""
        log = self.site.path(ADMIN, "/var/log/terminal")
        with log.open("w") as file:
            command = self.site.command(ADMIN, block)
            tool = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file)
        wait_for(lambda: "Following" in log.read_text() or tool.poll() is not None, "the tool follows", 120)
        text = self.run(self.blocks.pop(0)[1] + self.blocks.pop(0)[1])
        assert tool.wait(120) == 0
        return text + log.read_text()

    def rotate_the_secret(self, *numbers):
        assert "has not loaded" not in self.follow("Rotate the cluster secret")
        for number in numbers:
            self.run(f"ssh 10.0.0.{number} grep \"'secret is no longer accepted'\" /var/log/capstan/capstan.log")

    def serves_its_certificate(self, number):
        served = self.run(f"openssl s_client -connect 10.0.0.{number}:6379 -CAfile cluster/ca.crt -verify_return_error "
                          "-verify_hostname capstan.example.com")
        return self.run(f"cat cluster/n{number}/node.crt") in served


@contextlib.contextmanager
def after_installing(context, make=make_package, heading="Install the package"):
    context.require_capstan()
    require("redis-cli")
    with machines(ADMIN, REDIS, *(f"10.0.0.{number}" for number in range(1, 5))) as site:
        output("install", "-D", "-t", site.path(ADMIN, "/root/build/package"), make(context))
        reader = Reader(site)
        reader.skip_to(heading)
        reader.follow(heading)
        reader.skip_to("Start a secure cluster")
        yield reader


@quick
def test_the_start(context):
    require("openssl")
    with after_installing(context) as reader:
        assert "9 of 9 checks passed" in reader.follow("Start a secure cluster")
        assert reader.follow("Connect an application").split() == ["OK", "OK", "PONG"]
        reader.run("capstan-admin backup --to /var/backups/capstan")  # as root
        assert "is complete" in reader.run("systemctl start capstan-backup")
        assert "add --no-config" in reader.run("! capstan-admin -h 127.0.0.1 status 2>&1")
        assert "may not read" in reader.run("! runuser -u nobody capstan-admin status 2>&1")
        assert "NOAUTH" in reader.run("redis-cli -h 10.0.0.1 --tls --cacert cluster/ca.crt PING")
        old = reader.run("echo app >cluster/users.txt; cp -a cluster/n1 cluster/n1.bak; cat cluster/n3/node.crt")
        reader.skip_to("Renew the certificates")
        reader.follow("Renew the certificates")
        assert reader.run("cat cluster/users.txt") == "app" and reader.run("cat cluster/n3/node.crt") != old
        wait_for(lambda: all(map(reader.serves_its_certificate, (1, 2, 3))), "the new certificates are in use", 60)
        reader.rotate_the_secret(1, 2, 3)


def test_the_tar_archive(context):
    context.require_deep()
    with after_installing(context, make_archive, "Other distributions") as reader:
        assert "9 of 9 checks passed" in reader.follow("Start a secure cluster")
        assert "is complete" in reader.run("systemctl start capstan-backup")
        modes = reader.run("stat -c %U:%a /etc/capstan /etc/default/capstan-admin /var/backups/capstan")
        assert modes.split() == ["capstan:750", "root:600", "capstan:750"]

        def at_n1(script):
            return reader.site.run("10.0.0.1", script)

        unchanged = "cat /etc/capstan/capstan.conf /run/capstan.pid"
        before = at_n1(unchanged)
        assert "upgrading.md" in at_n1("capstan-*/install.sh")
        assert at_n1(unchanged) == before
        reader.run("capstan-admin status --strict --wait 60")
        at_n1("capstan-admin safe-to-stop && systemctl restart capstan")
        reader.run("capstan-admin status --strict --wait 60")
        at_n1("capstan-*/install.sh --remove; test ! -e /usr/lib/capstan; test -s /etc/capstan/node.key")
        assert "run this as root" in reader.run("chmod 755 .; ! runuser -u nobody capstan-*/install.sh 2>&1")
        reader.site.path("10.0.0.1", "/root/capstan.deb").write_bytes(make_package(context).read_bytes())
        assert "package is installed" in at_n1("dpkg -i --force-confold capstan.deb; ! capstan-*/install.sh 2>&1")


def test_sentinel_clients_find_the_master(context):
    with after_installing(context) as reader:
        reader.follow("Start a secure cluster")
        reader.follow("Connect an application")
        assert reader.run(f"{sys.executable} - <<'END'\n{SENTINEL_CLIENTS}END") == "3"
        assert "NOPERM" in reader.run(AT_CLUSTER % 1 + "-p 26379 SENTINEL FAILOVER mymaster")
        at_data = "REDISCLI_AUTH=$(cat cluster/sentinel-password) redis-cli --tls --cacert cluster/ca.crt -h 10.0.0.1 "
        assert "NOAUTH" in reader.run(at_data + "GET cache:logins 2>&1")


def test_the_later_pages_work_on_a_secure_cluster(context):
    with after_installing(context) as reader:
        reader.follow("Start a secure cluster")
        for page in "security", "monitoring", "cluster", "recovery", "upgrading":
            text = pathlib.Path(ROOT, f"docs/guide/{page}.md").read_text()
            commands = re.findall(r"(?m)^\$ (.*capstan-admin (?!reshard).*)", text)
            assert commands, page
            reader.run("\n".join(commands))
        (replace,) = [block for title, block in blocks_of(["docs/guide/recovery.md"], reader.site.folder)
                      if title == "Replacing a node's data"]
        reader.site.run("10.0.0.3", replace + "capstan-admin status --strict --wait 120")
        assert reader.site.run("10.0.0.3", "capstan-admin call CONSISTENCY LOCAL GET cart:7").strip() == "apple"


def test_names_ipv6_and_lost_disks(context):
    context.require_deep()
    require("curl")
    with after_installing(context) as reader:
        reader.run("""for i in 1 2 3 10; do
          ssh 10.0.0.$i "ip address add fd00::$i/64 dev eth0 nodad; echo 10.0.0.1 db.example.test >/etc/hosts"; done
          ssh 10.0.0.1 'echo 127.0.1.1 db.example.test >/etc/hosts'""")
        hosts = "db.example.test@eu/a [fd00::2]:6380@eu/b 10.0.0.3@eu/c --shards 2"
        reader.blocks = [(title, block.replace("--sentinel mymaster 10.0.0.1 10.0.0.2 10.0.0.3", hosts))
                         for title, block in reader.blocks]
        assert "9 of 9 checks passed" in reader.follow("Start a secure cluster")
        curl = "curl -sSg --cacert cluster/ca.crt -u prometheus:$(cat cluster/prometheus/capstan-password) https://"
        for address in ("db.example.test:8379", "[fd00::2]:8380"):
            assert "kvstore_keys" in reader.run(curl + address + "/metrics")
        assert "NOPERM" in reader.run(curl + "10.0.0.3:8379/kv/k")
        client = "REDISCLI_AUTH=$(cat cluster/password) redis-cli --tls --cacert cluster/ca.crt -h 10.0.0.3 "
        reader.run(client + "SET k v")
        reader.run("ssh 10.0.0.3 'systemctl stop capstan && rm -r /var/lib/capstan/* && systemctl start capstan'")
        reader.run("capstan-admin status --strict --wait 120")
        assert reader.run(client + "GET k") == "v"
        reader.skip_to("Renew the certificates")
        reader.run("ln -s 10.0.0.1 /run/machines/db.example.test; ln -s 10.0.0.2 /run/machines/fd00::2")
        reader.follow("Renew the certificates")
        assert reader.run("ssh 10.0.0.2 cat /etc/capstan/node.crt") == reader.run("cat cluster/n2/node.crt")


def test_restarting_adding_and_removing(context):
    context.require_deep()
    with after_installing(context) as reader:
        reader.follow("Start a secure cluster")
        for number in (1, 2, 3):
            reader.site.run(f"10.0.0.{number}", reader.procedure("Rolling restart")[0])
        reader.change_the_nodes(*reader.procedure("Adding a node"))
        assert "10.0.0.4" in reader.run("capstan-admin status")
        reader.change_the_nodes(*reader.procedure("Removing a node"))
        assert "10.0.0.4" not in reader.run("capstan-admin status; cat /etc/capstan/admin.conf")


def test_the_whole_page(context):
    context.require_deep()
    require("redis-server", "prometheus", "promtool", "openssl")
    with after_installing(context) as reader:
        reader.site.run(REDIS, "redis-server --daemonize yes --requirepass REDIS_PASSWORD --repl-diskless-sync-delay 0")
        assert "9 of 9 checks passed" in reader.follow("Start a secure cluster")
        assert reader.follow("Connect an application").split() == ["OK", "OK", "PONG"]
        wait_for(lambda: reader.run(AT_REDIS + "MSET $(seq 2000) || true") == "OK", "Redis is filled")
        assert "1000 keys" in reader.follow("Import from Redis")
        reader.follow("Monitor")
        reader.follow("Back up")
        wait_for(lambda: "is complete" in reader.run("cat /var/log/capstan-archive.out"), "archiving has begun", 120)
        assert "encrypted" in reader.run("! capstan-admin --no-config list /var/backups/capstan 2>&1")
        rehearsal = reader.follow("Rehearse a restore")
        assert rehearsal.split()[-1] == "1000" and "Created: app" in rehearsal and "adopt" not in rehearsal
        assert "Restored" in reader.follow("Restore the cluster")
        reader.run("ssh 10.0.0.3 systemctl stop capstan; ! capstan-admin status")
        force_out, forget = reader.procedure("Replacing a node")
        reader.change_the_nodes(force_out, *reader.procedure("Adding a node"), forget)
        assert reader.run(AT_CLUSTER % 4 + "CONSISTENCY LOCAL GET 1999") == "2000"
        query = "promtool query instant http://127.0.0.1:9090 up || true"
        wait_for(lambda: '10.0.0.4:8379", job="capstan"} => 1' in reader.run(query), "Prometheus scrapes n4", 120, 0.5)
        reader.run("""ssh 10.0.0.1 'systemctl stop capstan && rm -r /var/lib/capstan/*'
          ssh 10.0.0.1 'cat >/etc/capstan/capstan.conf && systemctl start capstan' <cluster/n1/capstan.conf
          capstan-admin status --strict --wait 120""")
        reader.run("capstan-admin reshard --shards 3")
        assert reader.run(AT_CLUSTER % 2 + "SET written later") == "OK"
        reader.follow("Renew the certificates")
        wait_for(lambda: all(map(reader.serves_its_certificate, (1, 2, 4))), "the new certificates are in use", 60)
        reader.rotate_the_secret(1, 2, 4)
        now = reader.run("date -u +%FT%T.%3NZ")
        wait_for(lambda: max(re.findall(r"\d+-\S+Z", reader.run("capstan-admin list /var/backups/capstan"))) > now,
                 "the archive is current", 120)
        reader.run("""for i in 1 2 4; do ssh 10.0.0.$i systemctl stop capstan; done
          for i in 1 2 3; do ssh 10.0.0.$i 'rm -r /var/lib/capstan/*'; done""")
        assert "now belongs" in reader.follow("Lose all nodes")
        assert reader.run(AT_CLUSTER % 3 + "GET written") == "later"
        assert "NOREPLICAS" in reader.run(AT_REDIS + "SET late 1")
        reader.blocks = [(title, block.replace("--replace", "--replace --force")) for title, block in reader.blocks]
        assert "1001 keys" in reader.follow("Go back to Redis")
        assert reader.run(AT_REDIS + "MGET 1 written").split() == ["2", "later"] and not reader.blocks
        assert "1001 keys" in reader.run("systemctl start capstan-backup")
        reader.run("kill -0 $(cat /run/capstan-archive.pid /run/prometheus.pid)")
        query = "promtool query instant http://127.0.0.1:9090 'up{instance!~\"10.0.0.4.*\"}' || true"
        wait_for(lambda: reader.run(query).count("=> 1 ") == 3, "Prometheus scrapes the nodes", 120, 0.5)
