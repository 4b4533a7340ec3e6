"""Traces across nodes, as a collector receives them."""

import contextlib
import json
import os
import pathlib
import shutil
import socket
import subprocess

from testbed.clients.http_client import Api, http_cluster, http_server
from testbed.cluster import DEADLINE_S
from testbed.harness import Skip, free_port, wait_for
from testbed.marks import quick
from testbed.monitoring.services import fetch_data, running
from testbed.monitoring.traces import CALLER, collector, span_paths, traceparent
from testbed.nodes.conflicts import make_siblings
from testbed.nodes.repairs import stale_replica
from testbed.paths import ROOT

IO_THREADS = 2


def traced_cluster(context, endpoint, **directives):
    """Returns the cluster, the home replicas, and the node that has none and so forwards everything."""
    directives.update({"trace-endpoint": endpoint, "trace-sample-ratio": 0, "enable-debug-command": "yes"})
    cluster = http_cluster(context, 4, {**directives, "anti-entropy-interval": 0}, network="proxies")
    homes = [cluster[one["node"]] for one in Api(cluster.nodes[0]).expect(200, "GET /replicas/k")["replicas"]]
    return cluster, homes, cluster.others(*homes)[0]


@quick
def test_a_trace_crosses_nodes(context):
    with collector("/v1/traces") as (endpoint, bodies):
        cluster, homes, outsider = traced_cluster(context, endpoint)

        def expect(node, line, path, body=None, situation=contextlib.nullcontext):
            trace = context.random.getrandbits(128)

            def attempt():
                with situation():
                    Api(node).send(line, body, {"traceparent": traceparent(trace)})
                return span_paths(bodies, trace).get(path)

            return wait_for(attempt, "a span " + path, DEADLINE_S, 0.3)

        put, get = "PUT /kv/{key} > kv.put > shard > forward", "GET /kv/{key} > kv.get > shard"
        assert expect(outsider, "PUT /kv/secret", put, "secret") == outsider.name
        for query, last in (("", "raft.commit"), ("", "journal.fsync"), ("consistency=eventual&w=all", "quorum.write")):
            assert expect(outsider, "PUT /kv/k?" + query, put + " > shard > " + last) != outsider.name
        batch = {"operations": [{"type": "PUT", "key": "a", "value": "1"}]}
        expect(outsider, "POST /batch", "POST /batch > exec > shard > forward > shard > raft.commit", batch)
        expect(outsider, "POST /command", "POST /command > incr > shard", {"command": ["INCR", "secret"], "db": 1})
        expect(homes[0], "GET /kv/probe?consistency=eventual&r=all", get + " > quorum.read > read_repair",
               situation=lambda: stale_replica(cluster, homes, "probe"))
        make_siblings(Api(homes[0]), "contested")
        expect(homes[0], "GET /kv/contested?consistency=local", get + " > evaluate > conflict.resolve")
        assert "secret" not in json.dumps(bodies)


def test_every_address_of_the_collector_is_tried(context):
    context.require_capstan()
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True).returncode:
        raise Skip("a hosts file of its own needs a mount namespace")
    # The resolver chooses the order, so the collector listens on each address in turn.
    for address in ("127.0.0.1", "127.0.0.2"):
        with collector("/v1/traces", address) as (endpoint, bodies):
            server = context.server({"trace-endpoint": endpoint.replace(address, "localhost")}, start=False,
                                    environment={"RESOLV_MULTI": "on"})
            hosts = pathlib.Path(server.root, "hosts")
            hosts.write_text("::1 localhost\n127.0.0.1 localhost\n127.0.0.2 localhost\n")
            server.wrap = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(hosts)]
            server.start().call("CONSISTENCY", "LOCAL", "TRACEPARENT", traceparent(7), "GET", "k")
            wait_for(lambda: "get" in span_paths(bodies, 7), "the span arrives at " + address, DEADLINE_S)
            assert "dropping spans" not in server.log()


def test_sampling(context):
    with collector("/api/v2/spans") as (endpoint, bodies):
        server, api = http_server(context, {"trace-endpoint": endpoint, "trace-format": "zipkin", "shards": 2,
                                            "io-threads": 2, "appendfsync": "always"})
        with server.connect() as client:
            for ratio, command, count in ((0, "TTL", 100), (0.1, "GET", 2000), (1, "INCR", 20)):
                client.call("CONFIG", "SET", "trace-sample-ratio", ratio)
                client.pipeline([[command, number] for number in range(count)])
            assert client.call("CONSISTENCY", "LOCAL", "TRACEPARENT", traceparent(7), "LLEN", 1).is_error
            assert client.call("CONSISTENCY", "LOCAL", "TRACEPARENT", traceparent(0), "GET", 1).is_error
        api.expect(200, "DELETE /kv/1", headers={"traceparent": traceparent(8, "00")})
        api.expect(200, "GET /kv/2", headers={"traceparent": "malformed"})
        wait_for(lambda: api.metric("trace_spans_exported_total") > 0, "spans are exported", DEADLINE_S, 0.1)
        assert server.terminate() == 0
    spans = [span for body in bodies for span in body]
    names = [span["name"] for span in spans]
    assert [names.count(name) for name in ("ttl", "incr", "journal.fsync", "kv.delete", "kv.get")] == [0, 20, 20, 0, 1]
    assert 100 < names.count("get") < 320
    failed = spans[names.index("llen")]
    assert (int(failed["traceId"], 16), failed["parentId"], failed["tags"]["error"]) == (7, CALLER, "WRONGTYPE")


def test_commands_go_on_beside_a_dead_collector(context):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        endpoint = "http://127.0.0.1:%d" % silent.getsockname()[1]
        server, api = http_server(context, {"trace-endpoint": endpoint, "trace-sample-ratio": 1})
        with server.connect() as client:
            assert client.pipeline([["INCR", "k"]] * 8000)[-1].value == 8000
        wait_for(lambda: api.metric("trace_spans_dropped_total") > 0, "spans are dropped", DEADLINE_S, 0.1)
        assert server.terminate() == 0
    assert server.log().count("dropping spans") == 1


def test_otlp_follows_the_published_schema(context):
    context.require_deep()
    directory = os.path.join(ROOT, "redis-tests/otlp")
    subprocess.run(["npm", "ci", "--no-audit", "--no-fund", "--ignore-scripts"], cwd=directory, check=True)
    with collector("/v1/traces") as (endpoint, bodies):
        server, api = http_server(context, {"trace-endpoint": endpoint, "trace-sample-ratio": 1})
        api.expect(412, "PUT /kv/k?if-version=1", "v")
        server.terminate()
    assert "MISMATCH" in json.dumps(bodies)
    subprocess.run(["node", "check.cjs"], input=json.dumps(bodies), text=True, cwd=directory, check=True)


def test_jaeger_receives_a_cross_node_trace(context):
    context.require_deep()
    if not shutil.which("jaeger-all-in-one"):
        raise Skip("jaeger-all-in-one is not on the PATH")
    listeners = ["collector.zipkin.", "query.http-server.", "query.grpc-server.", "collector.grpc-server.",
                 "collector.http-server.", "admin.http.", "http-server.", "processor.jaeger-binary.server-",
                 "processor.jaeger-compact.server-", "processor.zipkin-compact.server-"]
    ports = {name: free_port() for name in listeners}
    flags = ["--%shost-port=127.0.0.1:%d" % one for one in ports.items()]
    with running("jaeger-all-in-one", "--log-level=error", *flags):
        endpoint = "http://127.0.0.1:%d" % ports["collector.zipkin."]
        *_, outsider = traced_cluster(context, endpoint, **{"trace-format": "zipkin"})
        trace = context.random.getrandbits(128)

        def nodes_by_span():
            Api(outsider).send("PUT /kv/k", "v", {"traceparent": traceparent(trace)})
            found = fetch_data(ports["query.http-server."], "/api/traces/%032x" % trace) or []
            nodes = {span["operationName"]: tag["value"] for one in found for span in one["spans"]
                     for tag in span["tags"] if tag["key"] == "service.instance.id"}
            return {"PUT /kv/{key}", "forward", "raft.commit", "journal.fsync"} <= nodes.keys() and nodes

        nodes = wait_for(nodes_by_span, "Jaeger has the trace", DEADLINE_S, 0.5)
        assert nodes["forward"] == outsider.name != nodes["raft.commit"]
