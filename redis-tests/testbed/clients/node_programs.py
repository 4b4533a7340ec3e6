"""Runs the Node.js programs of redis-tests/node."""

import fcntl
import json
import os
import subprocess

from testbed.paths import TESTS
from testbed.programs import run

NODE = os.path.join(TESTS, "node")


def install_node_packages():
    """npm ci installs exactly what package-lock.json names. It first deletes node_modules, so workers take turns."""
    with open(os.path.join(NODE, "package.json"), encoding="utf-8") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        for name, version in json.load(file)["dependencies"].items():
            installed = os.path.join(NODE, "node_modules", name, "package.json")
            if not os.path.exists(installed) or json.load(open(installed, encoding="utf-8"))["version"] != version:
                code, out, err = run(["npm", "ci", "--no-audit", "--no-fund", "--ignore-scripts"], 300, cwd=NODE)
                assert code == 0, "npm ci failed:\n" + out + err
                return


def run_node(cluster, script, fault=None, first_arguments=()):
    """Runs a program that says "restart" where it wants the fault."""
    install_node_packages()
    places = ["%s:%d" % (node.host, node.port) for node in cluster.nodes]
    command = ["node", os.path.join(NODE, script), *first_arguments, *places]
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    output = []
    try:
        for line in process.stdout:
            output.append(line.decode().rstrip())
            if output[-1] == "restart":
                fault()
                process.stdin.write(b"restarted\n")
                process.stdin.flush()
        errors = process.stderr.read().decode()
        assert process.wait(30) == 0 and output[-1:] == ["done"], "\n".join(output) + "\n" + errors
        assert ("restart" in output) == (fault is not None)
    finally:
        process.kill()
        process.wait()
