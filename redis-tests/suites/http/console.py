"""The console's views Cluster, Commands and Diagnosis, and its view of replicas, in Chromium."""

import contextlib
import re
import threading

from testbed.clients.browser import ENTER, ESCAPE, MARKUP, TAB, UP, open_console
from testbed.clients.http_client import Api, http_cluster, http_server
from testbed.cluster import CALM, DEADLINE_S, local
from testbed.harness import free_port, info, wait_for
from testbed.load import Load
from testbed.marks import quick
from testbed.project.admin_tool import admin

STALL_TIMEOUT = 0


@contextlib.contextmanager
def traffic(node):
    stopped = threading.Event()

    def write(level):
        with node.connect() as client:
            while not stopped.wait(0.02):
                client.pipeline([["CONSISTENCY", level, "TIMEOUT", 1000, "INCR", "visits:" + level]] * 10)

    threads = [threading.Thread(target=write, args=(level,)) for level in ("STRONG", "EVENTUAL", "LOCAL")]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stopped.set()
        for thread in threads:
            thread.join()


@quick
def test_follows_a_node_failure_and_a_split(context):
    with open_console(context) as console:
        cluster = http_cluster(context, 3, {"shards": 3}, network="proxies")
        console.visit(cluster["n1"], "cluster")
        with traffic(cluster["n1"]):
            console.wait_for("#health", "Healthy")
            console.wait_until(".chart .legend b", lambda values: len(values) == 18 and "–" not in values[::3],
                               "has all of n1's figures")
            console.wait_until("#levels td", lambda cells: cells and "–" not in cells, "has every level's figures")
            console.check_layout("cluster")
        console.browser.execute_script("document.querySelector('.chart svg').focus()")
        console.browser.execute_cdp_cmd("Input.dispatchKeyEvent", {"type": "keyDown", "key": "ArrowLeft"})
        console.wait_for(".chart h2", "Operations per second at ")
        cluster["n2"].kill()
        console.wait_for("#summary", "2 of 3 nodes up")
        console.wait_for_all("#nodes .badge", ["up", "down", "up"])
        console.wait_for("#problems", "node-down")
        console.wait_until("#problems .notice", lambda banners: banners and "All levels still work" in banners[0],
                           "says first which levels work")
        assert console.texts("#health .good") == []
        cluster.insist(cluster["n1"], "CAPSTAN", "SPLIT", 0, "AT", 2000)
        console.wait_for("#moves", "Split of shard 0 into shard 3")
        console.wait_for("#moves", "waiting for n2")
        console.wait_for("h2", "Running backups")
        console.wait_for("#backups td", "replication")
        console.check_layout("node-down")
        cluster["n2"].start()
        console.wait_for_all(".slots .shard", ["0", "3", "1", "2"])
        console.wait_for("#moves", "No move")
        console.wait_for("#health", "Healthy")
        for name in ("n2", "n3"):
            cluster[name].kill()
        console.wait_until("#problems .notice", lambda banners: banners and "LOCAL still works" in banners[0],
                           "says first which levels work")
        assert "All levels" not in console.texts("#problems")[0]
        cluster["n1"].kill()
        console.wait_for("#health", "No answer")
        console.wait_for("#nodes", "does not answer")


def test_during_and_after_a_cut_between_sites(context):
    with open_console(context) as console:
        cluster = context.elastic_cluster(4, CALM, "voter-dcs east", replicas=4, shards=1, network="proxies",
                                          zones=["east/a", "east/b", "west/a", "west/b"], start=False)
        east, west = cluster.nodes[:2], cluster.nodes[2:]
        west[0].directives["http-port"] = free_port()
        cluster.launch().wait_for_moves()
        cluster.insist(east[0], "HSET", "large", *range(3000))
        cluster.insist(east[0], "CONSISTENCY", "STRONG", "W", "ALL", "HSET", "cart", "owner", "Ada")
        cluster.partition(east, west)
        for node, value in ((east[0], "apple"), (west[0], "plum")):
            cluster.insist(node, *local("HSET", "cart", "fruit", value, b"\xff", value))
        console.visit(west[0], "cluster")
        console.wait_for("#problems", "has no leader")
        console.wait_for("#problems .bad", "Do not delete its data")
        console.wait_for("#problems .bad", "LOCAL still works")
        console.wait_for_all("#problems .bad b", ["This node cannot reach east (n1, n2)."])
        console.wait_for("#problems .warn", "no-fault-tolerance")
        console.wait_for("#shards td", "|n1 n2 n3 n4 |n1 n2 |")
        console.check_layout("cut")
        assert re.search(r"replicas +voters .*\n0 .* n[12],n[12] ", admin(context, west[0], "status").stdout)
        console.visit(west[0], "keys", key="cart")
        console.wait_for("#key-list", "large")
        console.wait_for("#elements", "plum")
        console.wait_for("#fallback:not([hidden])")
        console.check_layout("cut-keys")
        console.click("Delete")
        console.submit("Delete", error="CLUSTERDOWN")
        cluster.heal()
        console.wait_for("#key-state", "conflict in 2 fields")
        cluster.wait_until_serves(west[0])
        cluster.insist(east[0], "CAPSTAN", "CONFIG", "SET", "resolve", "cart manual")
        wait_for(lambda: west[0].call(*local("HGET", "cart", "fruit")).is_error, "the rule applies", DEADLINE_S)
        console.visit(west[0], "keys", key="cart")
        console.wait_until("#conflicts code", lambda names: sorted(names) == [r"\xff", "fruit"], "has both fields")
        console.click(r"\xff", "#conflicts")
        console.wait_for("#element-siblings h3", r"\xff")
        assert sorted(console.texts("#elements td:nth-child(2)")) == ["Ada", "in conflict", "in conflict"]
        console.check_layout("field-conflicts")
        console.click("Keep", ".sibling", "apple")
        console.submit("Keep")
        console.wait_for_all("#conflicts code", ["fruit"])
        console.click("large", "#key-list")
        console.wait_for("#key-state .good", "4 replicas agree")
        east[1].kill()
        console.click("Cluster")
        console.wait_for("#problems b", "Node n2 has failed")


def test_shows_and_resolves_siblings(context):
    with open_console(context) as console:
        cluster = http_cluster(context, 3, network="proxies")
        cluster.isolate(cluster["n3"])
        for node, value in (("n1", MARKUP), ("n3", "apple, plum")):
            for command in (["SET", "cart:7", value, "EX", 7200], ["SET", "cart:8", value],
                            ["HSET", "cart:9", "f", value]):
                cluster[node].call(*local(*command))
        console.visit(cluster["n3"], "keys", key="cart:7")
        console.wait_for("#value", "apple, plum")
        console.wait_for("#fallback:not([hidden])")
        console.enter("Level", "LOCAL")
        console.wait_for("#fallback[hidden]")
        console.wait_for("#value", "apple, plum")
        cluster.heal()
        console.wait_for("#key-state", "conflict: 2 siblings")
        cluster.wait_until_serves(cluster["n1"])
        console.visit(cluster["n1"], "keys", prefix="cart:", key="cart:7")
        console.wait_for("#value", "apple, plum")
        console.wait_for("#key-state", "conflict: 2 siblings")
        console.check_layout("conflict")
        console.click("Rename")
        console.wait_for("#discards", "This key has siblings. Renaming discards all siblings")
        console.submit("Save", {"New name": "cart:8"}, "exists already")
        console.visit(cluster["n1"], "keys", prefix="cart:", key="cart:7")
        console.click("Merge")
        console.submit("Save", {"Value": "merged"})
        console.wait_for("#key-state", "3 replicas agree")
        assert console.texts("#replicas code") == ["merged"] * 3
        assert cluster.insist(cluster["n2"], "TTL", "cart:7").value > 0
        for name, read in (("8", ["GET", "cart:8"]), ("9", ["HGET", "cart:9", "f"])):
            console.click(name, "#key-list")
            if read[0] == "HGET":
                console.wait_for("#replicas", "hash")
            console.click("Keep", ".sibling", MARKUP)
            console.submit("Keep")
            assert cluster.insist(cluster["n2"], *read).value == MARKUP.encode()
        cluster["n2"].kill()
        console.wait_for("#key-state", "2 replicas agree")


def test_shows_siblings_of_every_type(context):
    with open_console(context) as console:
        cluster = http_cluster(context, 3, network="proxies")
        wait_for(lambda: not cluster["n3"].call(*local("JSON.SET", "j", "$", "{}")).is_error, "JSON works", DEADLINE_S)
        cluster.wait_converged()
        cluster.isolate(cluster["n3"])
        for node, lines in (("n1", 'ZADD z 0 m; JSON.SET j a 1.0; ZADD mixed 1.5 m'),
                            ("n3", 'ZADD z -inf m; JSON.SET j a {}; JSON.SET mixed $ [7]')):
            for line in lines.split(";"):
                assert not cluster[node].call(*local(*line.split())).is_error
        cluster.heal()
        cluster.wait_until_serves(cluster["n1"])
        console.visit(cluster["n1"], "keys", key="z")
        console.wait_for_all("#conflicts code", ["m"])
        for node in cluster.nodes:
            assert not node.call("CONFIG", "SET", "resolve", "[jz] manual").is_error
        wait_for(lambda: cluster["n1"].call("JSON.GET", "j").raw.startswith(b"-CONFLICT"), "siblings", DEADLINE_S)
        console.visit(cluster["n1"], "keys", key="j")
        console.wait_for("#content", '(concurrent values) in "a"')
        for key, name, values, read in (("z", "m", ["-inf", "0"], "ZSCORE"), ("j", "a", ["1.0", "{}"], "JSON.GET")):
            console.visit(cluster["n1"], "keys", key=key)
            console.wait_for("#key-state", "conflict in 1 member")
            console.wait_until("#element-siblings pre", lambda texts: sorted(texts) == values, "has both")
            console.click("Keep", "#element-siblings .sibling", values[0])
            console.submit("Keep")
            assert cluster.insist(cluster["n2"], read, key, name).value == values[0].encode()
        console.visit(cluster["n1"], "keys", key="mixed")
        for text in ("zset m 1.5", "ReJSON-RL $ [7]"):
            console.wait_for("#siblings .sibling", text)


def test_runs_commands(context):
    with open_console(context) as console:
        server, api = http_server(context)
        console.visit(server, "commands")
        assert "\nconnected_clients:" in console.run("INFO clients")
        assert "closing quote" in console.run('SET k "open')
        assert "use a Redis client" in console.run("SUBSCRIBE news")
        console.enter("Level", "EVENTUAL")
        for line, reply in ((r'''HSET h "\xff \"" '%s' ''' % MARKUP, "1"),
                            ("hgetall h", r'1# "\xff \"" => "%s"' % MARKUP),
                            ("INCRBY n 9223372036854775807", "9223372036854775807"),
                            ("CONSISTENCY LOCAL GET missing", "(nil)"), ("SELECT 3", "OK"), ("MULTI", "OK"),
                            ("RPUSH l a b", "QUEUED"), ("LRANGE l 0 -1", "QUEUED"),
                            ("EXEC", '1) 2\n2) 1) "a"\n   2) "b"')):
            assert console.run(line) == reply
        assert [api.metric("operations_total", consistency_level=level) for level in ("eventual", "local")] == [4, 1]
        assert server.call("EXISTS", "l").value == 0
        console.press("BLPOP queue 0" + ENTER)
        wait_for(lambda: info(server)["blocked_clients"] == "1", "BLPOP waits", DEADLINE_S)
        console.press(ESCAPE)
        console.wait_for(".reply", "(stopped)")
        wait_for(lambda: info(server)["blocked_clients"] == "0", "BLPOP has ended", DEADLINE_S)
        console.press("zrangeb" + TAB + "s" + TAB + "k 0 1 wi" + TAB)
        assert console.field("Command").get_property("value") == "ZRANGEBYSCORE k 0 1 WITHSCORES "
        console.wait_for("#hints", "ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count]")
        console.check_layout("commands")


def test_errors_of_the_prompt_do_not_speak_of_http(context):
    with open_console(context) as console:
        server, _ = http_server(context)
        console.visit(server, "commands")
        for line, advice in (("CONSISTENCY LOCL GET k", "level 'LOCL'; use STRONG, EVENTUAL or LOCAL"),
                             ("CONSISTENCY LOCL", "level 'LOCL'"), ("SELECT x", "one database number"),
                             ("CONSISTENCY EVENTUAL W 2", "put options before a command"), ("AUTH p", "Log in"),
                             ("WATCH k", "WATCH needs a connection of its own; use a Redis client"),
                             ("CLIENT SETNAME x", "CLIENT SETNAME needs"), ("CONSISTENCY LOCAL MULTI", "alone")):
            reply = console.run(line)
            assert reply.startswith("(error) ERR ") and advice in reply and "parameter" not in reply, reply
        assert "Runs the command at that level" in console.run("CONSISTENCY HELP")
        replies = [console.run(line) for line in ("MULTI", "SET k v", "GTE k", "EXEC")]
        assert replies[-1] == "(error) ERR the transaction was discarded because of GTE k: unknown command 'GTE'"
        console.check_layout("prompt-errors")


def test_a_transaction_keeps_its_database(context):
    with open_console(context) as console:
        server, _ = http_server(context)
        console.visit(server, "commands", db=2)
        assert [console.run(line) for line in ("MULTI", "SET k v")] == ["OK", "QUEUED"]
        console.enter("Database", "5")
        assert console.run("EXEC") == '1) "OK"' and console.texts(".entry small")[-1].startswith("db 2")
        assert [console.run(line) for line in ("MULTI", "SET lost v")] == ["OK", "QUEUED"]
        console.enter("Database", "6")
        assert "began in database 5" in console.run("SET other v")
        assert "SELECT cannot follow MULTI" in console.run("SELECT 5")
        assert "discarded" in console.run("EXEC")
        assert list(info(server, "keyspace")) == ["db2"]


def test_asks_before_dangerous_commands(context):
    with open_console(context) as console:
        server, _ = http_server(context, {"rename-command": ["flushdb", "wipe"]})
        server.call("SET", "k", "v")
        console.visit(server, "commands", line="DEL k")
        assert console.field("Command").get_property("value") == "DEL k"
        for line in ("flushall", r'"\x46LUSHALL" ASYNC', "CONSISTENCY LOCAL W 1 FLUSHALL", "wipe", "SHUTDOWN",
                     "CONSISTENCY EVENTUAL w=1 SESSION timeout=100 R 1 FLUSHALL"):
            assert console.run(line, "Cancel") == "(not run)"
        console.enter("Command", "FLUSHALL" + ENTER)
        console.wait_for("dialog", "deletes every key")
        console.press(ENTER)
        console.wait_for_all(".reply", ["(not run)"] * 7)
        assert server.call("DBSIZE").value == 1
        assert console.run("FLUSHALL", "Run") == "OK" and server.call("DBSIZE").value == 0


def test_lists_connections_and_follows_the_level_of_a_login(context):
    with open_console(context) as console, contextlib.ExitStack() as stack:
        cluster = http_cluster(context, 3, {"command-scope": "cluster"}, network="proxies")
        odd = b"<i>a=\xff</i>"
        for user in ("default", odd):
            rules = ["on", "nopass", "~*", "+@all", "consistency=local"]
            wait_for(lambda: not cluster["n2"].call("ACL", "SETUSER", user, *rules).is_error, "a login", DEADLINE_S)
        client = stack.enter_context(cluster["n2"].connect())
        assert not client.call("HELLO", 2, "AUTH", odd, "any", "SETNAME", "<i>b</i>").is_error
        console.visit(cluster["n1"], "diagnosis")
        console.wait_for("#connections td", r"<i>b</i>|<i>a=\xff</i>|LOCAL|n2")
        console.check_layout("connections")
        for _ in range(100):
            stack.enter_context(cluster["n3"].connect()).call("PING")
        console.wait_for("#memory td", "|logs|")
        console.click("Refresh", "#connections")
        console.wait_for("#connections p", "these 100 were used last")
        assert len(console.texts("#connections tbody tr")) == 100
        console.visit(cluster["n1"], "commands")
        console.enter("Command", "CONFIG SET maxmemory 1gb" + ENTER)
        console.wait_for("dialog", "all nodes")
        console.submit("Cancel")
        for choice, level in (("As configured", "local"), ("STRONG", "strong")):
            before = Api(cluster["n1"]).metric("operations_total", consistency_level=level)
            console.enter("Level", choice)
            console.run("SET k v")
            assert Api(cluster["n1"]).metric("operations_total", consistency_level=level) == before + 1


def test_keyboard_history_and_theme(context):
    with open_console(context) as console:
        server, _ = http_server(context)
        console.visit(server, "cluster")
        console.press("3")
        assert console.run("ECHO first") == '"first"'
        assert console.run("ACL SETUSER someone >secret", "Run") == "OK"
        for line in ("AUHT secret", "ACL SETUSR a >secret", "secret", "CONSISTENCY LOCL AUHT secret",
                     "CONSISTENCY LOCAL AUHT secret", "CONFIG GET requirepass secret"):
            console.run(line)
        assert "secret" not in console.browser.execute_script("return JSON.stringify(sessionStorage)")
        console.enter("Theme", "Dark")
        console.browser.refresh()
        console.wait_for("html.dark #line:focus")
        console.press(UP + ENTER)
        console.wait_for_all(".reply", ['"first"'])
        console.press(ESCAPE + "2")
        console.wait_for("#key-list", "is empty")
        console.press("/")
        console.wait_for("#filter:focus")
        console.press(ESCAPE + "?")
        console.wait_for("dialog", "Keyboard")
        console.browser.back()
        console.wait_for_all("dialog, .reply", ['"first"'])
        console.visit(server, "keys", key="\\q", db=99)
        console.wait_for("#key", "is not an escape")
        console.wait_for("#browser", "out of range")


def test_lists_requests_across_shards(context):
    with open_console(context) as console:
        server, _ = http_server(context, {"shards": 2})
        console.visit(server, "diagnosis")
        console.click("Sample")
        console.wait_for("#spanning", "No request arrived")
        commands = [("EVAL", "redis.call('GET', ARGV[1])", 1, "{a}" + MARKUP, b"{b}\xff"), ("GET", "k")]
        with Load().client([server], lambda connection: connection.pipeline(commands), pause_s=0.01):
            console.click("Sample")
            console.wait_for("#spanning p", "requests span shards")
        assert console.texts("#spanning code")[1:] == ["{a}" + MARKUP, r"{b}\xff"]
        console.wait_for("#spanning td", "one {hash tag}")
        console.check_layout("spanning")


def test_diagnosis_covers_the_cluster(context):
    with open_console(context) as console:
        cluster = http_cluster(context, 3, {"shards": 3}, network="proxies")
        with cluster["n3"].connect() as client:
            client.pipeline([local("SET", number, number) for number in range(3000)])
        cluster.insist(cluster["n3"], "RPUSH", b"large\xff", *range(5000))
        cluster["n3"].call(*local("EVAL", "for i = 1, 2e7 do end", 0, MARKUP))
        console.visit(cluster["n1"], "diagnosis")
        console.wait_for("#slow td", '"%s"|n3' % MARKUP)
        with traffic(cluster["n2"]):
            console.wait_for("#hot a", "visits:LOCAL")
        console.click("Scan")
        console.wait_for("#large", "Complete")
        assert console.texts("#large td")[:3] == [r"large\xff", "list", "5,000"]
        console.check_layout("diagnosis")
        cluster["n2"].kill()
        console.wait_for("#slow", "n2 did not answer")
        console.click(r"large\xff", "#large")
        console.wait_for("#facts", "5,000 elements")
