"""redis-benchmark as the generator of load."""
import csv
import io
import resource
import subprocess

KEYS, VALUE_BYTES, CLIENTS = 100_000, 64, 50


def run(server, arguments, pipeline, requests, numbers=KEYS):
    """One run of a test ("-t", "set") or of a command, with numbers below `numbers` in place of __rand_int__: requests per
    second, latencies in ms, the server's CPU µs per command, the share of a core's time that generator and server were
    busy, and error replies."""
    line = ["redis-benchmark", "-p", str(server.port), "-n", str(requests), "-r", str(numbers), "-d", str(VALUE_BYTES),
            "-c", str(CLIENTS), "-P", str(pipeline), "--csv", *arguments]
    before = server.cpu_s(), children_cpu_s()
    done = subprocess.run(line, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    server_cpu_s, generator_cpu_s = server.cpu_s() - before[0], children_cpu_s() - before[1]
    rows = list(csv.DictReader(io.StringIO(done.stdout)))
    # The CONFIG that redis-benchmark asks for at its start is no part of the test.
    errors = [line for line in done.stderr.splitlines() if line.strip() and "CONFIG" not in line]
    if done.returncode != 0 or not rows:
        raise RuntimeError(f"{' '.join(line)} on {server.label}: status {done.returncode}\n{done.stderr}")
    row = rows[-1]
    rps = float(row["rps"])
    latencies = {f"{name}_ms": float(row[f"{name}_latency_ms"]) for name in ("p50", "p99", "max")}
    return {"rps": rps, **latencies, "cpu_us": server_cpu_s / requests * 1e6, "server_busy": server_cpu_s / requests * rps,
            "generator_busy": generator_cpu_s / requests * rps, "errors": errors}


def children_cpu_s():
    """CPU seconds of the processes that this one has waited for."""
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def requests_for(contestants, arguments, pipeline, seconds):
    """So many that the fastest server takes about `seconds`; a multiple of what redis-benchmark sends at once."""
    rate = max(run(server, arguments, pipeline, 2000 * pipeline + 8000)["rps"] for server in contestants)
    return max(int(rate * seconds), 10_000)
