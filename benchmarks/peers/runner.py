"""Run a command and measure its resource usage: ``python -m benchmarks.peers.runner USAGE.json SECONDS -- COMMAND …``.

The command is killed after SECONDS. The usage includes daemons that the command starts, as Ray does, because this
process adopts every orphaned descendant. It measures only one command, because the kernel's CPU time covers all
children that a process has waited for.
"""

from __future__ import annotations

import contextlib
import ctypes
import json
import os
import resource
import signal
import sys
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path

PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36
SAMPLE_S, SAMPLE_SHARE = 0.25, 0.02
"""Shortest interval between two memory samples in seconds, and the largest share of a CPU for taking them. Sampling
takes CPU time away from the command."""
LINGER_S = 10.0
"""Seconds after the command's exit until its remaining descendants are killed."""


@dataclass(frozen=True)
class Usage:
    """Resource usage of a command and all its descendants.

    Attributes:
        status: exit status of the command. A negative number is the signal that ended it.
        wall_s: seconds from its start to its exit.
        cpu_s: user and system time in seconds.
        others_cores: average number of cores that other processes, on this machine or its host, used at the same time.
        peak_bytes: largest sampled memory of all processes together. Shared memory counts once (PSS).
    """

    status: int
    wall_s: float
    cpu_s: float
    peak_bytes: int
    others_cores: float

    @classmethod
    def read(cls, path: Path) -> Usage:
        """Read a file that this module has written."""
        return cls(**json.loads(path.read_text()))


def measured(command: list[str], *, deadline_s: float) -> Usage:
    """Run a command in this process's environment. Kill it and its descendants after the deadline.

    This process must not have started any other child before.
    """
    libc = ctypes.CDLL(None)
    libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    # When this process is interrupted or its parent dies, it kills all descendants and ends.
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        return _measured(command, deadline_s)
    finally:
        while family := descendants(os.getpid()):
            for pid in family:
                _kill(pid)
            time.sleep(0.01)


def _measured(command: list[str], deadline_s: float) -> Usage:
    # A blocked SIGCHLD stays pending until sigtimedwait, so the end of a process is noticed immediately.
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])
    started = time.monotonic()
    busy = _busy()
    child = os.posix_spawnp(command[0], command, os.environ, setsigmask=[])
    status = None
    wall_s = 0.0
    peak = 0
    deadline = started + deadline_s
    seen: dict[tuple[int, int], float] = {}
    while True:
        for pid, code in _ended():
            if pid == child:
                status = os.waitstatus_to_exitcode(code)
                wall_s = time.monotonic() - started
                deadline = min(deadline, time.monotonic() + LINGER_S)
        sampling_started = time.process_time()
        family = descendants(os.getpid())
        if status is not None and not _has_children():
            break
        peak = max(peak, sum(map(memory_of, family)))
        seen |= {(pid, begun): cpu for pid in family for begun, cpu in _cpu(pid)}
        if time.monotonic() > deadline:
            for pid in family:
                _kill(pid)
        pause = max(SAMPLE_S, (time.process_time() - sampling_started) / SAMPLE_SHARE)
        signal.sigtimedwait([signal.SIGCHLD], pause)
    spent = resource.getrusage(resource.RUSAGE_CHILDREN)
    # Both values can be too low, so take the larger one. The kernel does not count children whose parent ignores
    # SIGCHLD, as Ray does. The samples miss the CPU time after the last one.
    cpu_s = max(spent.ru_utime + spent.ru_stime, sum(seen.values()))
    others = (_busy() - busy - cpu_s - time.process_time()) / (time.monotonic() - started)
    return Usage(status, wall_s, cpu_s, peak, max(0.0, others))


def descendants(of: int) -> list[int]:
    """Return the ids of all running descendants of a process."""
    children: dict[int, list[int]] = {}
    for path in Path("/proc").glob("[0-9]*/stat"):
        try:
            # The process name, in brackets, can contain spaces and brackets.
            state, parent = path.read_text().rpartition(")")[2].split()[:2]
        except OSError:
            continue
        if state != "Z":
            children.setdefault(int(parent), []).append(int(path.parent.name))
    result = []
    pending = [of]
    while pending:
        direct = children.get(pending.pop(), [])
        result += direct
        pending += direct
    return result


def _ended() -> Iterator[tuple[int, int]]:
    while True:
        try:
            pid, code = os.waitpid(-1, os.WNOHANG)
        except ChildProcessError:
            return
        if not pid:
            return
        yield pid, code


def _has_children() -> bool:
    """Return whether any child is left. Ask the kernel, because /proc can miss a process that changes its parent."""
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return False
    return True


def _busy() -> float:
    """Return the CPU seconds since boot that were used by all processes, or taken by other virtual machines."""
    user, nice, system, _, _, irq, softirq, steal = map(int, Path("/proc/stat").read_text().split()[1:9])
    return (user + nice + system + irq + softirq + steal) / os.sysconf("SC_CLK_TCK")


def _cpu(pid: int) -> Iterator[tuple[int, float]]:
    """Yield the start time of a process and its CPU seconds so far, or nothing if it has ended."""
    with contextlib.suppress(OSError):
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        yield int(fields[19]), (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def memory_of(pid: int) -> int:
    """Return the bytes of a process (PSS), or 0 if it has ended."""
    with contextlib.suppress(OSError):
        for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
            if line.startswith("Pss:"):
                return int(line.split()[1]) * 1024
    return 0


def _kill(pid: int) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signal.SIGKILL)


def main() -> None:
    """Run the command, write its usage and exit with its status."""
    path, deadline_s, _, *command = sys.argv[1:]
    usage = measured(command, deadline_s=float(deadline_s))
    Path(path).write_text(json.dumps(asdict(usage)))
    sys.exit(usage.status if usage.status >= 0 else 128 - usage.status)


if __name__ == "__main__":
    main()
