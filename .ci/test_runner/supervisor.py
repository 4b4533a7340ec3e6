"""Makes sure that no process outlives a run, whether the run ends by itself or by a signal.

The run takes place in a child process. Its parent adopts all orphans, so it also finds a server whose starter has died.
All stay in the caller's process group, so Ctrl-Z and sudo's password prompt work as usual.
"""
import contextlib
import ctypes
import os
import pathlib
import signal
import time
import traceback
from collections.abc import Callable, Iterable

STOP_SIGNALS = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP}
CLEANUP_S = 30.0  # for pytest's fixtures, which stop servers and remove network namespaces and mounts
KILL_ROUNDS = 10
PR_SET_CHILD_SUBREAPER = 36


def supervise(run: Callable[[], int]) -> int:
    """Returns the exit status of `run`. After a stop signal, this process ends by that signal instead."""
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    stop_signals = STOP_SIGNALS.copy()
    if signal.getsignal(signal.SIGHUP) == signal.SIG_IGN:  # under nohup
        stop_signals.remove(signal.SIGHUP)
    for number in stop_signals:
        signal.signal(number, signal.SIG_DFL)
    awaited = {signal.SIGCHLD, *stop_signals}
    signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
    if (child := os.fork()) == 0:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, awaited)
        run_and_exit(run)

    status, received = wait_for_child(child, awaited)
    # The child has died of a stop signal only if the whole group got it, as with Ctrl-C.
    group_was_signalled = -status in stop_signals and received is not None
    stop_descendants(group_was_signalled, awaited)
    if received is not None:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, awaited)
        signal.raise_signal(received)
    return status if status >= 0 else 128 - status


def run_and_exit(run: Callable[[], int]) -> None:
    """Does not wait for other threads, whose commands the parent stops."""
    status = 1
    try:
        status = run()
    except Exception:
        traceback.print_exc()
    finally:
        os._exit(status)


def wait_for_child(child: int, awaited: set[signal.Signals]) -> tuple[int, int | None]:
    """Returns the child's exit status, negative for a signal, and the stop signal that this process got, if any."""
    while (received := signal.sigwait(awaited)) == signal.SIGCHLD:
        if (status := reap().get(child)) is not None:
            pending = signal.sigtimedwait(awaited - {signal.SIGCHLD}, 0)
            return status, pending.si_signo if pending else None
    os.kill(child, signal.SIGKILL)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), received


def reap() -> dict[int, int]:
    """Returns the exit status of each child that has ended."""
    statuses = {}
    with contextlib.suppress(ChildProcessError):
        while (ended := os.waitpid(-1, os.WNOHANG))[0] != 0:
            statuses[ended[0]] = os.waitstatus_to_exitcode(ended[1])
    return statuses


def descendants() -> dict[int, int]:
    """Returns the process group of each process below this one."""
    children: dict[int, list[int]] = {}
    groups = {}
    for path in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError, ValueError):  # the process has ended
            _state, parent, group = (path / "stat").read_bytes().rpartition(b")")[2].split()[:3]
            children.setdefault(int(parent), []).append(int(path.name))
            groups[int(path.name)] = int(group)
    found = {}
    parents = [os.getpid()]
    while parents:
        for pid in children.pop(parents.pop(), []):
            found[pid] = groups[pid]
            parents.append(pid)
    return found


def stop_descendants(group_was_signalled: bool, awaited: set[signal.Signals]) -> None:
    """Each process gets one signal and time to clean up, because a second signal would interrupt that."""
    signalled_group = os.getpgrp() if group_was_signalled else None
    send(signal.SIGTERM, [pid for pid, group in descendants().items() if group != signalled_group])
    wait_for_descendants(CLEANUP_S, awaited)
    for _ in range(KILL_ROUNDS):  # a process may start another one just before it is killed
        if not (remaining := descendants()):
            break
        send(signal.SIGKILL, remaining)
        wait_for_descendants(1.0, {signal.SIGCHLD})


def wait_for_descendants(seconds: float, awaited: set[signal.Signals]) -> None:
    """Returns when all have ended, at the deadline, or at a further Ctrl-C."""
    deadline = time.monotonic() + seconds
    reap()
    while descendants():
        received = signal.sigtimedwait(awaited, max(0.0, deadline - time.monotonic()))
        reap()
        if received is None or received.si_signo == signal.SIGINT:
            return


def send(number: signal.Signals, pids: Iterable[int]) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.kill(pid, number)
