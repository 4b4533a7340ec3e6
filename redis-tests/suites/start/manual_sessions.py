"""Runs the console examples of the guide and the reference. Each page gets new servers.

A shell runs the examples in an empty folder, with the built programs on its PATH. Their ports stand for new servers:

    7001 to 7003   a cluster, as `./capstan up` starts it; 8081 to 8083 are its HTTP ports
    7501           an empty single node
    6379           an empty redis-server

In the guide, capstan-admin has an admin.conf with that cluster and a key for backups, as on the admin machine.

In the output, … matches any text within a line, and a line of only … matches any lines. A command with the comment
`# repeat` is tried again until it prints that output.
"""

import functools
import os
import pathlib
import re
import secrets
import subprocess

from testbed.cluster import DEADLINE_S
from testbed.harness import free_port, wait_for
from testbed.marks import quick_among
from testbed.paths import ROOT

DOCS = pathlib.Path(ROOT, "docs")
TESTED_ELSEWHERE = {"guide/tutorial.md": "manual/tutorial", "reference/http.md": "http_api/the_manual"}
ADMIN_WITH_DEFAULTS = """capstan-admin() {
  [ "$1" = --no-config ] || [ "$1" = init ] || set -- --config ~/cluster/admin.conf "$@"
  command capstan-admin "$@"
}; """


def pages():
    found = sorted([*DOCS.glob("guide/*.md"), *DOCS.glob("reference/*.md")])
    return [name for name in (str(page.relative_to(DOCS)) for page in found) if examples(name)]


def examples(page):
    return "".join(re.findall(r"(?ms)^```console\n(.*?)^```$", (DOCS / page).read_text()))


def start_servers(context, text):
    """Returns the real ports by those in the text, and a folder for the shell."""
    cluster = context.cluster(network="loopback", start=False, directives={"shards": 1, "election-timeout": 500})
    ports = {}
    for number, node in enumerate(cluster.nodes, 1):
        ports["700%d" % number] = node.port
        ports["808%d" % number] = node.directives["http-port"] = free_port()
    cluster.start().settle()
    for port, start in (("7501", context.server), ("6379", context.reference_server)):
        if port in text:
            ports[port] = start().port
    folder = pathlib.Path(cluster["n1"].root, "shell")
    files = folder / "home/cluster"
    files.mkdir(parents=True)
    (files / "backup.key").write_text(secrets.token_hex(32))
    (files / "admin.conf").write_text(f"nodes 127.0.0.1:{ports['7001']}\nkey-file backup.key\n")
    return ports, folder


def pattern_of(expected):
    lines = ("(.*\n)*" if line == "…" else ".*".join(map(re.escape, line.split("…"))) + "\n"
             for line in expected.splitlines())
    return re.compile("".join(lines))


def run_page(page, context):
    ports, folder = start_servers(context, examples(page))
    text = re.sub(r"\b(%s)\b" % "|".join(ports), lambda match: str(ports[match[1]]), examples(page))
    environment = {"PATH": os.path.dirname(context.program) + os.pathsep + os.environ["PATH"],
                   "HOME": str(folder / "home")}

    def run(line):
        script = 'set -o pipefail; redis-cli() { command redis-cli --no-raw "$@"; }; '
        script += (ADMIN_WITH_DEFAULTS if page.startswith("guide/") else "") + line
        done = subprocess.run(["bash", "-c", script], cwd=folder, env=environment, stdin=subprocess.DEVNULL, timeout=60,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        printed = "".join(each + "\n" for each in done.stdout.splitlines())
        return printed if done.returncode == 0 else "exit status %d\n%s" % (done.returncode, printed)

    for step in re.split(r"(?m)^\$ ", text.replace("\\\n", ""))[1:]:
        line, expected = step.split("\n", 1)
        pattern = re.compile("(?!exit status)" + pattern_of(expected).pattern)
        printed = run(line)
        if "# repeat" in line and not pattern.fullmatch(printed):
            what = "%s prints %r; at first it printed %r" % (line, expected, printed)
            wait_for(lambda: pattern.fullmatch(run(line)), what, DEADLINE_S)
        else:
            assert pattern.fullmatch(printed), "%s prints %r, not %r" % (line, printed, expected)


@quick_among("guide_levels")
def tests(context):
    assert TESTED_ELSEWHERE.keys() < set(pages())
    for page in pages():
        if page not in TESTED_ELSEWHERE:
            yield page.removesuffix(".md").replace("/", "_"), functools.partial(run_page, page)
