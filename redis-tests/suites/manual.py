"""The examples of README.md and docs/clients.md, extracted from the pages and run."""

import os
import re
import shlex
import subprocess
import sys

from cluster import CALM, DEADLINE_S
from entry_tree import ROOT
from harness import wait_for

from suites.clients import NODE, install_node_packages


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
    program, *arguments = shlex.split(line, comments=True)
    if program == "./capstan":
        return tree.succeeds(*arguments)
    assert [program, arguments[0]] == ["redis-cli", "-p"], "cannot run: " + line
    port = tree.ports["n%d" % (int(arguments[1]) - 7000)]
    return output_of([program, "--no-raw", "-p", str(port), *arguments[2:]])


def test_readme(context):
    tree = context.tree()
    run_shell_line(tree, code_blocks("README.md", "sh")[0].splitlines()[0])
    for step in re.split(r"(?m)^\$ ", "".join(code_blocks("README.md", "console")))[1:]:
        line, expected = step.split("\n", 1)
        printed = run_shell_line(tree, line)
        assert printed == expected, "%s prints %r, not %r" % (line, printed, expected)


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

    blocks = code_blocks("docs/clients.md", language)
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
