#!/usr/bin/env python3
"""HTTP GET with keep-alive (wrk) beside unpipelined RESP GET (redis-benchmark), with 50 clients on one node.

Targets: HTTP reaches 0.4 x RESP, and scrapes and a dead trace collector leave 0.98 x the pipelined RESP throughput.
Operations are always counted and timed, so that cost shows only against a --baseline build without metrics.
Runs alternate, and the medians are printed.
"""
import argparse
import http.client
import os
import re
import socket
import statistics
import threading
from typing import Callable

import servers


def resp_rate(server: servers.Server, requests: int, pipeline: int) -> float:
    output = servers.run(["redis-benchmark", "-p", server.port, "-n", requests, "-P", pipeline, "--csv", "GET", "key"])
    return float(output.splitlines()[-1].split(",")[1].strip('"'))


def http_rate(port: int) -> float:
    output = servers.run(["wrk", "-t1", "-c50", "-d2s", f"http://127.0.0.1:{port}/kv/key"])
    if "Non-2xx" in output or "Socket errors" in output:
        raise RuntimeError(output)
    return float(re.findall(r"Requests/sec:\s*(\S+)", output)[0])


def scrape_every_second(port: int, done: threading.Event) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", port)
    while not done.wait(1):
        connection.request("GET", "/metrics")
        connection.getresponse().read()


def compare(title: str, measured: Callable[[], float], reference: Callable[[], float], rounds: int) -> None:
    pairs = [(measured(), reference()) for _ in range(rounds)]
    ours, theirs = (statistics.median(pair[side] for pair in pairs) for side in (0, 1))
    print(f"{title}: {ours:,.0f}/s against {theirs:,.0f}/s, {ours / theirs:.2f} x", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--baseline", metavar="BINARY", default=servers.CAPSTAN, help="the unmonitored capstan-server")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--requests", type=int, default=150_000, help="per RESP run; ten times as many when pipelined")
    options = parser.parse_args()
    port = servers.free_port()
    with socket.create_server(("127.0.0.1", 0)) as dead_collector:
        endpoint = f"http://127.0.0.1:{dead_collector.getsockname()[1]}"
        monitored = servers.capstan("everysec", "--http-port", port, "--trace-endpoint", endpoint)
        plain = servers.Server("baseline", os.path.abspath(options.baseline), [])
        for server in (monitored, plain):
            server.command("SET", "key", "v" * 64)
        done = threading.Event()
        scraper = threading.Thread(target=scrape_every_second, args=(port, done), daemon=True)
        scraper.start()
        print(servers.machine())
        compare("HTTP GET against RESP GET (target 0.4 x)", lambda: http_rate(port),
                lambda: resp_rate(monitored, options.requests, 1), options.rounds)
        compare("GET at pipeline 16, monitored against not (target 0.98 x)",
                lambda: resp_rate(monitored, 10 * options.requests, 16),
                lambda: resp_rate(plain, 10 * options.requests, 16), options.rounds)
        done.set()
        scraper.join()


if __name__ == "__main__":
    main()
