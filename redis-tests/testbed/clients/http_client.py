"""A client of the HTTP API. It checks every JSON response against the OpenAPI file."""

import contextlib
import functools
import http.client
import json
import os
import socket
from typing import Any, Mapping, NamedTuple

import jsonschema
import yaml

from testbed.cluster import CALM, DEADLINE_S
from testbed.harness import free_port, wait_for
from testbed.paths import ROOT

OPENAPI_PATH = os.path.join(ROOT, "server/http/openapi.yaml")
RAW = {"Content-Type": "application/octet-stream"}


class Response(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: Any  # parsed if it is JSON


@functools.cache
def openapi() -> Any:
    with open(OPENAPI_PATH, encoding="utf-8") as file:
        return yaml.safe_load(file)


def expanded(part: Any) -> Any:
    """Inlines references, and turns schemas into JSON Schema that allows no undocumented member."""
    if isinstance(part, list):
        return [expanded(item) for item in part]
    if not isinstance(part, dict):
        return part
    if "$ref" in part:
        _, _, section, name = part["$ref"].split("/")
        return expanded(openapi()["components"][section][name])
    result = {name: expanded(value) for name, value in part.items()}
    if result.get("nullable"):
        result["type"] = [result["type"], "null"]
    if "properties" in result:
        result["additionalProperties"] = False
    return result


def check_against_openapi(method: str, target: str, status: int, body: Any) -> None:
    described = openapi()["components"]["responses"]["Error"]
    if status == 200:
        item = next(item for path, item in openapi()["paths"].items() if target.startswith(path.split("{")[0]))
        described = item[method.lower()]["responses"]["200"]
    jsonschema.Draft4Validator(expanded(described)["content"]["application/json"]["schema"]).validate(body)


class Api:
    def __init__(self, server: Any) -> None:
        self.host, self.port = server.host, server.directives["http-port"]
        self.url = "http://%s:%d" % (self.host, self.port)

    def connect(self) -> socket.socket:
        return socket.create_connection((self.host, self.port), 2 * DEADLINE_S)

    def send(self, line: str, body: Any = None, headers: Mapping[str, str] = {}) -> Response:
        """`line` is a method and a target. A dict is sent as JSON."""
        method, target = line.split(" ")
        if isinstance(body, dict):
            body, headers = json.dumps(body), {"Content-Type": "application/json", **headers}
        with contextlib.closing(http.client.HTTPConnection(self.host, self.port, timeout=3 * DEADLINE_S)) as connection:
            connection.request(method, target, body, headers)
            response = connection.getresponse()
            content = response.read()
        if method != "HEAD" and (response.status != 200 or response.headers["Content-Type"] == "application/json"):
            content = json.loads(content)
            check_against_openapi(method, target, response.status, content)
        return Response(response.status, response.headers, content)

    def expect(self, status: int, line: str, body: Any = None, headers: Mapping[str, str] = {}) -> Any:
        response = self.send(line, body, headers)
        assert response.status == status, "%.200s: %d %.500r" % (line, response.status, response.body)
        return response.body

    def eventually(self, status: int, line: str, body: Any = None) -> Any:
        def attempt() -> Response | None:
            response = self.send(line, body)
            return response if response.status == status else None

        return wait_for(attempt, "%s answers %d" % (line, status), DEADLINE_S, 0.05).body

    def metric(self, name: str, **labels: str) -> float:
        """The sum of the samples that have these labels."""
        samples = [line.rsplit(" ", 1) for line in self.expect(200, "GET /metrics").decode().splitlines()]
        return sum(float(value) for series, value in samples if series.split("{")[0] == "kvstore_" + name
                   and all('%s="%s"' % label in series for label in labels.items()))


def http_server(context: Any, directives: Mapping[str, Any] = {}) -> tuple[Any, Api]:
    context.require_capstan()
    server = context.server({"http-port": free_port(), **directives})
    return server, Api(server)


def http_cluster(context: Any, nodes: int = 3, directives: Mapping[str, Any] = {}, network: str | None = None) -> Any:
    """A cluster in which every node has completed a write to all replicas."""
    cluster = context.cluster(nodes, {**CALM, **directives}, start=False, replicas=3, network=network)
    for node in cluster.nodes:
        node.directives["http-port"] = free_port()
    for node in cluster.start().nodes:
        Api(node).eventually(200, "PUT /kv/probe?consistency=eventual&w=all&timeout=1s", "1")
    return cluster
