"""Runs commands, and shows their output as it comes."""
import codecs
import os
import subprocess
import threading
from collections.abc import Callable, Sequence
from typing import TextIO

READ_SIZE = 1 << 16


def works(*command: str) -> bool:
    """Returns whether this machine can run the command."""
    try:
        return subprocess.run(command, capture_output=True).returncode == 0
    except OSError:
        return False


class Console:
    """A stream of output that several threads may write to. `prefix` goes before each command that it runs."""

    def __init__(self, stream: TextIO, prefix: Sequence[str] = ()) -> None:
        self._stream = stream
        self._prefix = prefix
        self._lock = threading.RLock()
        self._inside_line = False
        self._closed = False

    def write(self, text: str) -> None:
        with self._lock:
            if text and not self._closed:
                self._stream.write(text)
                self._stream.flush()
                self._inside_line = not text.endswith("\n")

    def print(self, line: str) -> None:
        """Writes a line of its own, even if a command has left its last line open."""
        with self._lock:
            self.write(f"\n{line}\n" if self._inside_line else f"{line}\n")

    def close(self, last_line: str) -> None:
        """Drops all later output, so that no command that still runs can write after `last_line`."""
        with self._lock:
            self.print(last_line)
            self._closed = True

    def run(self, command: Sequence[str], receive: Callable[[str], None] | None = None) -> int:
        """Returns the exit status. The output of both streams goes to `receive`, by default to this console."""
        receive = receive or self.write
        decoder = codecs.getincrementaldecoder("utf-8")(errors="replace")
        with subprocess.Popen([*self._prefix, *command], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT) as process:
            assert process.stdout is not None
            while chunk := os.read(process.stdout.fileno(), READ_SIZE):
                receive(decoder.decode(chunk))
        return process.returncode
