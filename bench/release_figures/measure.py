"""Runs the missing parts, each in a process of its own, and saves their results."""
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

import figures
import servers
from peers import Peer
from release_figures import prerequisites
from release_figures.parts import PARTS, Part
from release_figures.results import Refused, Results, Setup

PATIENCE_FACTOR, LEAST_PATIENCE_MINUTES = 3, 10  # for a part, against its estimate
CLEAN_UP_S = 120
LOG_LINES = 15  # that are shown of a failed part


class PartFailed(Exception):
    """The text completes a sentence that begins with the name of the part."""


def stop(benchmark: subprocess.Popen) -> None:
    benchmark.terminate()
    try:
        benchmark.wait(CLEAN_UP_S)
    except subprocess.TimeoutExpired:
        benchmark.kill()


def run_part(part: Part, folder: Path, peers: dict[str, Peer], is_short: bool) -> list[figures.Record]:
    """Leaves the benchmark's own reports, and its output as output.log, in the folder."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    arguments = part.arguments(is_short, {kind: peer.binary for kind, peer in peers.items()})
    filled = servers.SCRATCH / "filled"  # never kept, because another server may have written it
    if "--steps" in arguments:
        arguments += ["--data", str(filled)]
    prefix = prerequisites.cloud_prefix() if part.benchmark == "large" else []
    line = [*prefix, "setpriv", "--pdeathsig", "TERM", sys.executable, str(servers.ROOT / f"bench/{part.benchmark}.py"),
            *arguments, "--out", str(folder)]
    minutes = max(LEAST_PATIENCE_MINUTES, PATIENCE_FACTOR * part.minutes)
    os.sync()  # the writes of the previous part
    # In its own session, the benchmark gets only one signal after Ctrl-C, and can clean up undisturbed.
    with open(folder / "output.log", "w") as log, subprocess.Popen(
            line, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True) as benchmark:
        try:
            status = benchmark.wait(60 * minutes)
        except subprocess.TimeoutExpired:
            raise PartFailed(f"did not end within {minutes:g} minutes") from None
        finally:
            stop(benchmark)
            shutil.rmtree(filled, ignore_errors=True)
    if status != 0:
        raise PartFailed(f"ended with status {status}")
    return figures.load(folder, part.figures or part.benchmark)


def measure_missing(results: Results, setup: Setup, peers: dict[str, Peer]) -> None:
    """Goes on after a part has failed, so that the next run has only that part left."""
    missing = results.missing()
    for number, name in enumerate(missing):
        left = sum(PARTS[later].minutes for later in missing[number:])
        estimate = "" if setup.is_short else f" (about {left:.0f} minutes to go)"
        print(f"{name}{estimate}: {PARTS[name].command(setup.is_short)}", flush=True)
        began, folder = time.monotonic(), results.folder / name
        try:
            records = run_part(PARTS[name], folder, peers, setup.is_short)
        except PartFailed as failure:
            log = folder / "output.log"
            print(f"{name} {failure}. The end of {log}:", *log.read_text(errors="replace").splitlines()[-LOG_LINES:],
                  sep="\n  ", flush=True)
            continue
        if differences := setup.differences(prerequisites.current_setup(peers, setup.is_short)):
            raise Refused(f"the setup has changed during the part {name} (it differs in: {differences})")
        results.save(name, setup, records)
        print(f"{name} took {time.monotonic() - began:.0f} s", flush=True)
