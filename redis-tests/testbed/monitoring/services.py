"""Third-party servers that tests run on loopback: Prometheus and Jaeger."""

import contextlib
import http.client
import json
import subprocess
from typing import Any, Iterator


@contextlib.contextmanager
def running(*command: str) -> Iterator[None]:
    with subprocess.Popen(command, stdin=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.kill()


def fetch_data(port: int, target: str) -> Any:
    """The member "data" of a JSON response; None while the server is not ready or lacks the resource."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        try:
            connection.request("GET", target)
            response = connection.getresponse()
        except ConnectionError:
            return None
        assert response.status in (200, 404, 503), response.read()
        return json.load(response)["data"] if response.status == 200 else None
