"""Delays and drops Ethernet frames on the switch of namespaces.py, so that TCP itself sees a long, lossy path. It needs
no netem. Run in the switch's namespace: delay_line.py DELAY_MS LOSS_PERCENT SEED MARK. It ends with its input.

A node sends a frame through the line by setting the fifth byte of the destination address to MARK.
"""

import collections
import fcntl
import os
import random
import select
import struct
import subprocess
import sys
import time

DEVICE = "/dev/net/tun"
TUNSETIFF, TAP_WITHOUT_HEADER = 0x400454CA, 0x1002
OWN_ADDRESS = bytes.fromhex("02000000fd00")  # as the source, so that the switch learns no node on this port
MAX_QUEUED_FRAMES = 10_000


def attach_to_switch(mark: int) -> int:
    tap = os.open(DEVICE, os.O_RDWR)
    fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", b"line%d" % mark, TAP_WITHOUT_HEADER))
    subprocess.run(["ip", "link", "set", f"line{mark}", "master", "switch", "up"], check=True)
    return tap


def relay(tap: int, mark: int, delay_s: float, loss: float, rng: random.Random) -> None:
    queue: collections.deque[tuple[float, bytes]] = collections.deque()
    while True:
        timeout = max(0.0, queue[0][0] - time.monotonic()) if queue else None
        readable, _, _ = select.select([tap, sys.stdin.fileno()], [], [], timeout)
        if sys.stdin.fileno() in readable:
            return
        if readable:
            frame = os.read(tap, 65536)
            if frame[0] == 2 and frame[4] == mark and rng.random() >= loss and len(queue) < MAX_QUEUED_FRAMES:
                queue.append((time.monotonic() + delay_s, frame[:4] + b"\0" + frame[5:6] + OWN_ADDRESS + frame[12:]))
        while queue and queue[0][0] <= time.monotonic():
            os.write(tap, queue.popleft()[1])


def main(delay_ms: str, loss_percent: str, seed: str, mark: str) -> None:
    tap = attach_to_switch(int(mark))
    print("ready", flush=True)
    relay(tap, int(mark), float(delay_ms) / 1000, float(loss_percent) / 100, random.Random(seed))


if __name__ == "__main__":
    main(*sys.argv[1:])
