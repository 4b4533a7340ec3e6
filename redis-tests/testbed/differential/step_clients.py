"""Sends a random step to one server, in the step's form, and returns a reply for each of its commands."""

import base64
import http.client
import itertools
import json
import math
from typing import Any

from compare.normalise import pairs
from testbed.cluster import DEADLINE_S
from testbed.differential import table_generator
from testbed.differential.deployments import PASSWORD, USER, Deployment
from testbed.differential.random_cases import Step
from testbed.differential.table_generator import Words
from testbed.resp import Reply, to_bytes

SCRIPT = "local args = ARGV " + table_generator.EACH
_tokens = itertools.count()


def with_level(level: str, words: Words) -> Words:
    """ONCE gets a new token. It needs a command that runs on a shard."""
    prefix = level.split()
    if "ONCE" in prefix:
        prefix = prefix[:1] if words[0] in ("PING", "ECHO", "PUBLISH", "SELECT") else [*prefix, next(_tokens)]
    return ["CONSISTENCY", *prefix, *words] if prefix else words


def script_call(step: Step, protocol: int) -> Words:
    """A script declares its keys. A function does not, so it may have to start again in other shards."""
    arguments = [protocol, *(word for words in step.commands for word in (len(words), *words))]
    if step.form == "function":
        return ["FCALL", "each", 0, *arguments]
    keys = sorted({word for word in arguments if word in table_generator.KEYS and not word.startswith("geo:")})
    return ["EVAL", SCRIPT, len(keys), *keys, *arguments]


def requests(step: Step, protocol: int, with_levels: bool) -> list[Words]:
    """The commands that carry the step over RESP. A step over HTTP becomes a pipeline or a transaction."""
    levels = step.levels if with_levels else [""] * len(step.levels)
    if step.form in ("script", "function"):
        return [with_level(levels[0], script_call(step, protocol))]
    if step.form.endswith("multi"):
        return [["MULTI"], *step.commands, with_level(levels[0], ["EXEC"])]
    return [with_level(level, words) for level, words in zip(levels, step.commands)]


def as_json(word: Any) -> Any:
    data = to_bytes(word)
    return data.decode() if data.isascii() else {"$base64": base64.b64encode(data).decode()}


def post(deployment: Deployment, step: Step, timeout: float = 2 * DEADLINE_S) -> dict[str, Any]:
    is_atomic = step.form == "http multi"
    level = step.levels[0].replace(" ONCE", "")
    body = {"commands": [[*map(as_json, with_level(level, words))] for words in step.commands],
            "db": step.database, "atomic": is_atomic}
    headers = {"Content-Type": "application/json"}
    if "ONCE" in step.levels[0]:
        headers["Idempotency-Key"] = str(next(_tokens))
    if deployment.setup.is_restricted:
        headers["Authorization"] = "Basic " + base64.b64encode(b"%s:%s" % (USER.encode(), PASSWORD.encode())).decode()
    connection = http.client.HTTPConnection(deployment.node.host, deployment.node.directives["http-port"],
                                            timeout=timeout)
    try:
        connection.request("POST", "/command", json.dumps(body), headers)
        return json.loads(connection.getresponse().read())
    finally:
        connection.close()


def from_json(value: Any) -> Reply:
    """The result of a command over HTTP, in the form of untyped()."""
    if isinstance(value, dict):
        tag, content = next(iter(value.items()), ("", None))
        if tag == "$map":
            return as_map([from_json(item) for pair in content for item in pair])
        tagged = {"$base64": lambda: Reply("$", base64.b64decode(content)), "$error": lambda: error_word(content),
                  "$integer": lambda: Reply(":", int(content)), "$double": lambda: Reply(",", float(content))}
        return tagged[tag]() if tag in tagged else as_map([from_json(item) for pair in value.items() for item in pair])
    if isinstance(value, list):
        return Reply("*", [from_json(item) for item in value])
    if isinstance(value, str):
        return Reply("$", value.encode())
    return Reply("_", None) if value is None else number(value)


def as_map(items: list[Reply]) -> Reply:
    """A JSON object has no order."""
    return pairs(Reply("*", items))


def number(value: float) -> Reply:
    return Reply(":", int(value)) if math.isfinite(value) and value == int(value) else Reply(",", value)


def error_word(text: str) -> Reply:
    return Reply("-", text.split(" ")[0].replace("BAD_REQUEST", "ERR").encode())


def untyped(reply: Reply) -> Reply:
    """A RESP3 reply without the distinctions that JSON lacks. Of an error, only the code remains."""
    if reply.is_error:
        return error_word(reply.value.decode(errors="replace"))
    if isinstance(reply.value, list):
        items = [untyped(item) for item in reply.value]
        return as_map(items) if reply.kind == "%" else Reply("*", items)
    if reply.kind in ",:#":
        return number(float(reply.value) if reply.kind == "," else reply.value)
    return Reply("_", None) if reply.is_null else Reply("$", reply.value)
