"""The examples of README.md, docs/tutorial.md and docs/clients.md, extracted from the pages and run."""

import os
import re
import shlex
import shutil
import subprocess
import sys

from testbed.cluster import CALM, DEADLINE_S
from testbed.entry_tree import ROOT
from testbed.harness import wait_for

from suites.clients.clients import NODE, install_node_packages

ADMIN = "build/release/bin/capstan-admin"


def code_blocks(page, language):
    with open(os.path.join(ROOT, page), encoding="utf-8") as file:
        blocks = re.findall(r"^```%s\n(.*?)^```$" % language, file.read(), re.MULTILINE | re.DOTALL)
    assert blocks, "%s has no %s examples" % (page, language)
    return blocks


def output_of(command, **options):
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, **options)
    assert done.returncode == 0, "%s%s" % (done.stdout, done.stderr)
    return done.stdout


def run_shell_line(tree, line):
    line = re.sub(r"\b700([123])\b", lambda match: str(tree.ports["n" + match[1]]), line)
    program, *arguments = shlex.split(line, comments=True)
    if program == "./capstan":
        return tree.succeeds(*arguments)
    if program == ADMIN:
        return output_of([tree.path(ADMIN), *arguments], cwd=tree.root)
    assert [program, arguments[0]] == ["redis-cli", "-p"], "cannot run: " + line
    assert int(arguments[1]) in tree.ports.values(), "not a node's port: " + line
    return output_of([program, "--no-raw", *arguments])


def run_step(tree, line, expected):
    """In `expected`, … matches any text within a line. Only a command with the comment `# repeat` is tried again."""
    pattern = re.compile(".*".join(map(re.escape, expected.split("…"))))
    printed = run_shell_line(tree, line)
    if "# repeat" in line and not pattern.fullmatch(printed):
        what = "%s prints %r; at first it printed %r" % (line, expected, printed)
        wait_for(lambda: pattern.fullmatch(run_shell_line(tree, line)), what, DEADLINE_S)
    else:
        assert pattern.fullmatch(printed), "%s prints %r, not %r" % (line, printed, expected)


def run_page(tree, page):
    """Runs the first line of the page's first sh block, and then all its console blocks."""
    run_shell_line(tree, code_blocks(page, "sh")[0].splitlines()[0])
    for step in re.split(r"(?m)^\$ ", "".join(code_blocks(page, "console")))[1:]:
        run_step(tree, *step.split("\n", 1))


def test_readme(context):
    run_page(context.tree(), "README.md")


def test_tutorial(context):
    tree = context.tree()
    shutil.copy(os.path.join(os.path.dirname(context.program), "capstan-admin"), tree.path(ADMIN))
    run_page(tree, "docs/tutorial.md")


def run_snippets(context, language, interpreter, ending=""):
    """Runs all snippets. Then runs the LOCAL ones again without a majority, where any other level would fail."""
    cluster = context.cluster(directives=CALM)
    node = cluster.settle()
    probe = ("CONSISTENCY", "EVENTUAL", "W", "ALL", "SET", "probe", 1)
    wait_for(lambda: not node.call(*probe).is_error, "all replicas are reachable", DEADLINE_S)

    def run(blocks):
        program = "\n".join(blocks).replace("7001", str(node.port)).replace("127.0.0.1", node.host)
        assert "assert" in program
        output_of(interpreter, input=program + ending, cwd=NODE)

    blocks = [block for block in code_blocks("docs/clients.md", language) if "Sentinel" not in block]
    run(blocks)
    assert node.call("FLUSHALL").value == b"OK"
    for other in cluster.others(node):
        other.kill()
    assert node.call("CONFIG", "SET", "strong-timeout", 2000).value == b"OK"
    wait_for(lambda: node.call("CONSISTENCY", "STRONG", "TIMEOUT", 50, "GET", "probe").is_error, "the lease ends")
    run([block for block in blocks if not re.search("STRONG|EVENTUAL", block)])


def test_redis_py_snippets(context):
    run_snippets(context, "python", [sys.executable, "-"])


def test_ioredis_snippets(context):
    install_node_packages()
    run_snippets(context, "js", ["node", "--input-type=module"], "process.exit(0);\n")
