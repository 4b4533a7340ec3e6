"""Installs packages, and configures and compiles the build folders."""
import dataclasses
import pathlib
import subprocess
import time
from collections.abc import Sequence

from test_runner.console import Console
from test_runner.report import Failure, Stopwatch

SHELL = str(pathlib.Path(__file__).with_name("shell.sh"))
SERVER = "bin/capstan-server"
BLACK_BOX_TARGETS = (SERVER, "bin/capstan-admin", "bin/capstan-inspect", "bin/capstan-bench", "redis-tests/all")
SLOWEST_BATCHES = 10

CLANG = "-DCMAKE_CXX_COMPILER=clang++-22"
# Without optimisation, clang needs about two thirds of the time of GCC.
DEBUG_DEFINITIONS = (CLANG, "-DCMAKE_BUILD_TYPE=Debug", "-DCMAKE_CXX_FLAGS_DEBUG=-O0")
# clang builds them in two thirds of the time, and is a second compiler that must like the code.
SANITIZER_DEFINITIONS = (CLANG, "-DCMAKE_BUILD_TYPE=Debug", "-DCMAKE_CXX_FLAGS_DEBUG=-O1 -g1")


def install_for(*purposes: str) -> None:
    """shell.sh lists the purposes. The command keeps the terminal, because sudo may ask for a password."""
    if subprocess.run([SHELL, "install_for", *purposes]).returncode != 0:
        raise Failure("packages are missing")


@dataclasses.dataclass(frozen=True)
class Build:
    folder: pathlib.Path
    definitions: Sequence[str]

    def configure(self, console: Console) -> None:
        parts = ("-DCAPSTAN_TOOLS=ON", "-DCAPSTAN_TESTS=ON")
        if console.run([SHELL, "configure", str(self.folder), *self.definitions, *parts]) != 0:
            raise Failure(f"{self.folder} could not be configured")

    def compile(self, console: Console, targets: Sequence[str]) -> None:
        stopwatch, start_ns = Stopwatch(), time.time_ns()
        if console.run([SHELL, "compile", str(self.folder), *targets]) != 0:
            raise Failure(f"the build in {self.folder} failed")
        console.print(f"compiling {' '.join(targets)} took {stopwatch.seconds()} s")
        if batches := self.slowest_batches(start_ns):
            console.print("slowest compile batches:")
            for seconds, output in batches:
                console.print(f"{seconds:5} s  {output}")

    def slowest_batches(self, since_ns: int) -> list[tuple[int, str]]:
        """Returns the seconds and the output file of the longest build steps that ended after `since_ns`."""
        log = self.folder / ".ninja_log"
        lines = log.read_text().splitlines() if log.exists() else []
        batches = []
        for line in lines:
            fields = line.split("\t")
            if len(fields) != 5:  # the heading, or a line that an interruption has cut
                continue
            start_ms, end_ms, modified_ns, output, _hash = fields
            seconds = (int(end_ms) - int(start_ms)) // 1000
            if int(modified_ns) >= since_ns and seconds > 0:
                batches.append((seconds, output))
        return sorted(batches, reverse=True)[:SLOWEST_BATCHES]


RELEASE = Build(pathlib.Path("build/release"), ["-DCMAKE_BUILD_TYPE=Release"])
DEBUG = Build(pathlib.Path("build/debug"), DEBUG_DEFINITIONS)
ASAN = Build(pathlib.Path("build/asan"), [*SANITIZER_DEFINITIONS, "-DCAPSTAN_SANITIZE=address,undefined"])
TSAN = Build(pathlib.Path("build/tsan"), [*SANITIZER_DEFINITIONS, "-DCAPSTAN_SANITIZE=thread"])
