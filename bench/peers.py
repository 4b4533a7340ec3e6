"""The servers that Capstan is compared with, and the --peer option that names them."""
import argparse
import dataclasses
import os
import re
import shutil
import subprocess
from collections.abc import Callable


@dataclasses.dataclass(frozen=True)
class Peer:
    binary: str
    name: str  # with its version, such as "Valkey 9.1.0"


def identify(program: str) -> Peer:
    binary = shutil.which(program)
    if not binary:
        raise ValueError(f"{program} is not an executable")
    output = subprocess.run([binary, "--version"], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                            timeout=30).stdout
    match = re.match(r"([\w-]+) .*?(\d+(\.\d+)+)", output)
    if not match:
        raise ValueError(f"{program} --version prints no name and version")
    return Peer(os.path.abspath(binary), f"{match[1]} {match[2]}")


def parse_args(parser: argparse.ArgumentParser) -> argparse.Namespace:
    """Adds --peer to the parser and parses the command line. The result's `peers` is a list of Peer."""
    parser.add_argument("--peer", dest="peers", action="append", metavar="PATH",
                        help="a server that takes redis-server's options; repeatable (default: redis-server)")
    options = parser.parse_args()
    try:
        options.peers = [identify(program) for program in options.peers or ["redis-server"]]
    except (ValueError, OSError, subprocess.TimeoutExpired) as error:
        parser.error(str(error))
    if len({peer.name for peer in options.peers}) < len(options.peers):
        parser.error("two peers have the same name and version")
    return options


def run_each(benchmark: Callable[[argparse.Namespace], int | None], options: argparse.Namespace) -> int:
    """Runs a two-sided benchmark once per peer, which it finds in `options.peer`. Returns the worst exit status."""
    status = 0
    for peer in options.peers:
        out = options.out / peer.name.replace(" ", "-") if len(options.peers) > 1 else options.out
        out.mkdir(parents=True, exist_ok=True)
        status = max(status, benchmark(argparse.Namespace(**{**vars(options), "peer": peer, "out": out})) or 0)
    return status
