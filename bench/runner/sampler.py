"""What a process uses, from /proc, where the load is a program that does not sample the broker itself."""

import contextlib
import resource
import threading
import time
from pathlib import Path

from .machine import CLOCK_TICKS

INTERVAL_SECONDS = 0.1


def cpu(pid: int) -> tuple[float, float]:
    """User and system CPU seconds so far."""
    return _cpu_of(Path(f"/proc/{pid}/stat").read_text())


def compiler_cpu(pid: int) -> float:
    """CPU seconds so far of a JVM's running JIT compiler threads."""
    used = 0.0
    for task in Path(f"/proc/{pid}/task").iterdir():
        # The thread may have exited.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            stat = (task / "stat").read_text()
            used += sum(_cpu_of(stat)) if "CompilerThre)" in stat else 0
    return used


def _cpu_of(stat: str) -> tuple[float, float]:
    fields = stat.rpartition(")")[2].split()
    return int(fields[11]) / CLOCK_TICKS, int(fields[12]) / CLOCK_TICKS


def cores(pids: list[int], seconds: float) -> list[float]:
    """How many cores each process uses in the next so many seconds."""
    begin, before = time.monotonic(), [sum(cpu(pid)) for pid in pids]
    time.sleep(seconds)
    return [(sum(cpu(pid)) - used) / (time.monotonic() - begin) for pid, used in zip(pids, before)]


def rss_anon(pid: int) -> int:
    """Memory of its own in RAM, in bytes: neither files nor shared memory."""
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith("RssAnon:"):
            return int(line.split()[1]) * 1024
    return 0


class Sampler:
    """Over a `with` block: what the brokers used together, and what the children did that ended in it (the clients)."""

    def __init__(self, *pids: int):
        self._pids = pids
        self._peak = 0
        self._end = threading.Event()
        self._thread = threading.Thread(target=self._watch, daemon=True)

    def __enter__(self):
        self._cpu = self._used()
        self._children = resource.getrusage(resource.RUSAGE_CHILDREN)
        self._thread.start()
        return self

    def __exit__(self, *problem) -> None:
        self._end.set()
        self._thread.join()
        if problem[0] is not None:
            return
        user, system = self._used()
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        self.broker = {"user": user - self._cpu[0], "system": system - self._cpu[1], "rss_anon_peak": self._peak,
                       "rss_anon": self._sum(rss_anon)}
        self.client = {"user": children.ru_utime - self._children.ru_utime,
                       "system": children.ru_stime - self._children.ru_stime}

    def _sum(self, figure) -> int:
        return sum(map(figure, self._pids))

    def _used(self) -> tuple[float, float]:
        user, system = zip(*map(cpu, self._pids))
        return sum(user), sum(system)

    def _watch(self) -> None:
        while True:
            try:
                self._peak = max(self._peak, self._sum(rss_anon))
            except FileNotFoundError:
                return
            if self._end.wait(INTERVAL_SECONDS):
                return
