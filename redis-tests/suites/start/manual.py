"""The examples of README.md, the tutorial and the pages on clients, extracted from the pages and run."""

import concurrent.futures
import os
import re
import shlex
import shutil
import sys

import redis

from testbed.clients.client_ports import cluster_with_ports
from testbed.clients.node_programs import NODE, install_node_packages
from testbed.cluster import CALM, DEADLINE_S
from testbed.harness import Skip, wait_for
from testbed.marks import quick
from testbed.programs import output_of
from testbed.project.manual_examples import add_logins, code_blocks, program_for

ADMIN = "build/release/bin/capstan-admin"
# Follows the code of retries.md, recipes.md and conflicts.md. The suite `recipes` tests that code under failures.
USE_RECIPES = """
lock, rival = Lock("a", 60_000), Lock("a", 60_000)
assert (lock.acquire(), rival.acquire(), lock.renew(), rival.renew()) == (1, None, True, False)
lock.release()
assert rival.acquire() == 2
create_queue()
released = submit("shop", "order-1", 1)
strong.xreadgroup("billing", "tired", {"orders": ">"})
strong.execute_command("XNACK", "orders", "billing", "FAIL", "IDS", 1, released)
assert submit("shop", "order-2", 10) == submit("shop", "order-2", 10)
for revenue in ("1", "11", "11"):
    work("worker", block_ms=1)
    assert strong.get("revenue") == revenue
assert allow("ada", limit=1) and not allow("ada", limit=1)
session = log_in("ada")
assert (user_of(session), log_out(session), user_of(session)) == ("ada", None, None)
for item in ("tea", "jam"):
    set_quantity("ada", item, 2)
    change_item(local, "cart:1", item, lambda quantity: quantity + 1)
remove("ada", "jam")
assert cart_of("ada") == {"tea": 2} and read_cart(local, "cart:1") == {"tea": 1, "jam": 1}
count_view("home")
assert add("points", 3) == 3 and book(session, 5) == book(session, 5) == [1, 16]
strong.delete("orders")
handle = print
"""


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


@quick
def test_readme(context):
    run_page(context.tree(), "README.md")


def test_tutorial(context):
    tree = context.tree()
    shutil.copy(os.path.join(os.path.dirname(context.program), "capstan-admin"), tree.path(ADMIN))
    run_page(tree, "docs/guide/tutorial.md")


def start_cluster(context):
    cluster = context.cluster(directives=CALM)
    node = cluster.settle()
    add_logins(cluster)
    probe = ("CONSISTENCY", "EVENTUAL", "W", "ALL", "SET", "probe", 1)
    wait_for(lambda: not node.call(*probe).is_error, "all replicas are reachable", DEADLINE_S)
    return cluster, node


def lose_majority(cluster, node):
    """From now on, an example that does not run at LOCAL fails."""
    for other in cluster.others(node):
        other.kill()
    wait_for(lambda: node.call("CONSISTENCY", "STRONG", "TIMEOUT", 50, "GET", "probe").is_error, "the lease ends")


def run_python_examples(python, node, query=""):
    pages = ("guide/clients", "reference/clients", "guide/retries", "guide/recipes", "guide/conflicts")
    blocks = [block for page in pages for block in code_blocks("docs/%s.md" % page, "python")
              if "Sentinel" not in block and "RedisCluster" not in block]
    blocks += [USE_RECIPES, *code_blocks("docs/reference/types.md", "python")]
    assert output_of([python, "-"], input=program_for(node, blocks, query)) == "{'item': 'book'}\n"
    assert node.call("FLUSHALL").value == b"OK"


def test_redis_py_snippets_and_redis_benchmark(context):
    cluster, node = start_cluster(context)
    run_python_examples(sys.executable, node)
    add_user, benchmark = program_for(node, code_blocks("docs/guide/levels.md", "sh")).splitlines()
    assert output_of(shlex.split(add_user.replace("-p 7001", "-h %s -p %d" % (node.host, node.port)))) == "OK\n"
    lose_majority(cluster, node)
    local_examples = [code_blocks("docs/%s/clients.md" % part, "python")[0] for part in ("guide", "reference")]
    output_of([sys.executable, "-"], input=program_for(node, local_examples))
    output_of(shlex.split(benchmark))
    assert int(node.call("CONSISTENCY", "LOCAL", "GET", "counter:__rand_int__").value) >= 1000


def test_cluster_client_of_the_guide(context):
    cluster = cluster_with_ports(context, network="loopback")
    blocks = code_blocks("docs/guide/clients.md", "python") + code_blocks("docs/reference/clients.md", "python")
    example = "".join(block for block in blocks if "RedisCluster" in block)
    ports = str([node.port for node in cluster.nodes])
    output_of([sys.executable, "-"], input=example.replace("(7001, 7002, 7003)", ports))
    assert cluster["n1"].call("GET", "greeting").value == b"hello"


def test_javascript_cluster_client_of_the_guide(context):
    install_node_packages()
    cluster = cluster_with_ports(context, network="loopback")
    example = next(block for block in code_blocks("docs/guide/clients.md", "js") if "Redis.Cluster" in block)
    example = example.replace("[7001, 7002, 7003]", str([node.port for node in cluster.nodes]))
    program = f'import Redis from "ioredis"; {example} process.exit(0);'
    output_of(["node", "--input-type=module"], input=program, cwd=NODE)
    assert cluster["n1"].call("GET", "greeting").value == b"hello"


def test_javascript_retry_loop_counts_once_through_a_restart(context):
    install_node_packages()
    cluster, node = start_cluster(context)
    count = 'while (!(await repeat("GET", "stop"))) console.log(await add("points", 1)); process.exit(0);'
    program = program_for(node, [*code_blocks("docs/guide/retries.md", "js"), count])
    follower = cluster.others(node)[0]

    def points():
        return int(cluster.insist(follower, "INCRBY", "points", 0).value)

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        printed = pool.submit(output_of, ["node", "--input-type=module"], input=program, cwd=NODE)
        wait_for(lambda: printed.done() or points() > 20, "it counts", DEADLINE_S)
        node.crash()
        at_crash = points()
        wait_for(lambda: printed.done() or points() > at_crash + 20, "it counts again", DEADLINE_S)
        cluster.insist(follower, "SET", "stop", 1)
        assert printed.result().split() == [str(number + 1) for number in range(points())]


def test_current_redis_py_in_both_protocols(context):
    python = os.environ.get("REDIS_PY_PYTHON")
    if not python and redis.VERSION < (5,):
        raise Skip("the installed redis-py lacks RESP3, and REDIS_PY_PYTHON names no other")
    _, node = start_cluster(context)
    for query in ("", "?protocol=2", "?protocol=3"):  # by default, redis-py 8 converts RESP3 to the shapes of RESP2
        run_python_examples(python or sys.executable, node, query)


def test_ioredis_and_node_redis_snippets(context):
    install_node_packages()
    cluster, node = start_cluster(context)
    lose_majority(cluster, node)
    blocks = [code_blocks("docs/guide/clients.md", "js")[0], *code_blocks("docs/reference/clients.md", "js")]
    program = program_for(node, blocks + ["await views.flushAll(); process.exit(0);"])
    for protocol in "23":
        text = program.replace("createClient({", "createClient({ RESP: %s," % protocol)
        output_of(["node", "--input-type=module"], input=text, cwd=NODE)
