"""Executes a program under a seccomp filter. A refused system call fails with EPERM, and its name goes into a file.

usage: filtered_exec.py FILE allow|refuse NAME,NAME... PROGRAM [ARGUMENT...]

The program keeps this process's id. A child process answers the refused calls, and ends with the program.
"""

import contextlib
import errno
import fcntl
import os
import select
import signal
import struct
import sys

import seccomp

# From linux/seccomp.h. The child cannot use libseccomp's wrappers: they call seccomp(), which its filter may refuse.
NOTIF_RECV, NOTIF_SEND = 0xC0502100, 0xC0182101
NOTIFICATION = struct.Struct("=Q8xi60x")  # id, number of the call
RESPONSE = struct.Struct("=Q8xi4x")  # id, error


def load_filter(mode: str, names: list[str]) -> int:
    """Returns the descriptor that reports refused calls. Like systemd, it ignores names that libseccomp lacks."""
    listed, others = (seccomp.ALLOW, seccomp.NOTIFY) if mode == "allow" else (seccomp.NOTIFY, seccomp.ALLOW)
    rules = seccomp.SyscallFilter(others)
    for name in names:
        if seccomp.resolve_syscall(seccomp.Arch.NATIVE, name) >= 0:
            rules.add_rule(listed, name)
    rules.load()
    return int(rules.get_notify_fd())


def call_name(number: int) -> str:
    try:
        return str(seccomp.resolve_syscall(seccomp.Arch.NATIVE, number).decode())
    except ValueError:
        return f"number-{number}"


def refuse_calls(listener: int, pidfd: int, path: str) -> None:
    with open(path, "a", encoding="ascii") as file:
        while pidfd not in select.select([listener, pidfd], [], [])[0]:
            with contextlib.suppress(FileNotFoundError):  # a signal has interrupted the call
                identifier, number = NOTIFICATION.unpack(fcntl.ioctl(listener, NOTIF_RECV, bytes(NOTIFICATION.size)))
                print(call_name(number), file=file, flush=True)
                fcntl.ioctl(listener, NOTIF_SEND, RESPONSE.pack(identifier, -errno.EPERM))


def main() -> None:
    path, mode, names, *command = sys.argv[1:]
    pidfd = os.pidfd_open(os.getpid())
    listener = load_filter(mode, names.split(","))
    if os.fork() == 0:
        refuse_calls(listener, pidfd, path)
    else:
        signal.signal(signal.SIGXFSZ, signal.SIG_DFL)  # Python ignores it
        os.execvp(command[0], command)


if __name__ == "__main__":
    main()
