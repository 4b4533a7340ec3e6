"""What the ACL suites share."""

import base64
from typing import Any

from testbed.harness import Server
from testbed.resp import Connection


def ok(client: Connection | Server, line: str) -> None:
    reply = client.call(*line.split())
    assert reply.raw == b"+OK\r\n", "%s: %s" % (line, reply)


def login(server: Server, user: str, password: str = "secret") -> Connection:
    client = server.connect()
    ok(client, "AUTH %s %s" % (user, password))
    return client


def accepts(server: Server, user: str, password: str = "secret") -> bool:
    return not server.call("AUTH", user, password).is_error


def basic(user: str, password: str = "secret") -> dict[str, Any]:
    return {"Authorization": "Basic " + base64.b64encode(("%s:%s" % (user, password)).encode()).decode()}
