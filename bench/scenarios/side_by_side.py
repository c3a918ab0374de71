"""Interleaved measurements of CPU time, and a PostgreSQL server to compare with. Linux only."""

import contextlib
import os
import shutil
import signal
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from one_table import Broker, process_cpu

# What to run, and the clock that it is charged to.
Side = tuple[Callable[[], Any], Callable[[], float]]


def measure(name: str, sides: dict[str, Side], runs: int, agree: Callable[[Any, Any], bool]) -> dict[str, float]:
    """Runs the sides in turn. Returns the median CPU seconds of each after a warm-up, and exits if their results differ."""
    costs: dict[str, list[float]] = {side: [] for side in sides}
    for _ in range(runs + 1):
        results = []
        for side, (run, cpu) in sides.items():
            before = cpu()
            results.append(run())
            costs[side].append(cpu() - before)
            if not agree(results[0], results[-1]):
                raise SystemExit(f"{name}: {side} returned {results[-1]!s:.300} instead of {results[0]!s:.300}")
    return {side: statistics.median(seconds[1:]) for side, seconds in costs.items()}


def program(name: str) -> Path:
    """One of PostgreSQL's programs, in the newest installed version."""
    found = sorted(Path("/usr/lib/postgresql").glob(f"*/bin/{name}"), key=lambda path: float(path.parts[-3]))
    if not found:
        raise SystemExit(f"{name} is not in /usr/lib/postgresql: install the package postgresql")
    return found[-1]


def url(address: str) -> str:
    """The connection string for PostgreSQL or a broker."""
    return f"postgres://bench@{address}/postgres?sslmode=disable"


@dataclass(frozen=True)
class Postgres:
    """A running server."""

    address: str
    pid: int

    def cpu(self) -> float:
        """The CPU seconds of all its processes so far. Those that have ended are counted in clock ticks."""
        while True:
            ended = _stat(self.pid)[13:15]
            running = process_cpu(self.pid)
            for pid in (int(name) for name in os.listdir("/proc") if name.isdigit()):
                with contextlib.suppress(OSError):
                    running += process_cpu(pid) if int(_stat(pid)[1]) == self.pid else 0
            if ended == _stat(self.pid)[13:15]:
                return running + sum(map(int, ended)) / os.sysconf("SC_CLK_TCK")

    def copy_to(self, broker: Broker, table: str) -> None:
        """Imports a table into the broker."""
        broker.run("kv", "import", table, url(self.address))


def _stat(pid: int) -> list[str]:
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()


@contextlib.contextmanager
def postgres() -> Iterator[Postgres]:
    """Starts a server whose buffers hold all data. JIT and parallel workers are off, because they add CPU time at these sizes."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    user = "nobody" if os.geteuid() == 0 else None
    settings = ["listen_addresses=127.0.0.1", f"port={port}", "unix_socket_directories=", "fsync=off", "autovacuum=off",
                "jit=off", "max_parallel_workers_per_gather=0", "shared_buffers=512MB", "work_mem=64MB"]
    with tempfile.TemporaryDirectory() as folder:
        if user:
            shutil.chown(folder, user)
        subprocess.run([program("initdb"), "-D", folder, "-U", "bench", "--auth=trust", "--no-sync", "--locale=C", "-E", "UTF8"],
                       user=user, cwd=folder, check=True, stdout=subprocess.DEVNULL)
        command = [str(program("postgres")), "-D", folder, *(f"--{setting}" for setting in settings)]
        with subprocess.Popen(command, user=user, cwd=folder, stderr=subprocess.DEVNULL) as process:
            try:
                server = Postgres(f"127.0.0.1:{port}", process.pid)
                while subprocess.run([program("pg_isready"), "-q", "-d", url(server.address)]).returncode != 0:
                    if process.poll() is not None:
                        raise SystemExit(f"{' '.join(command)} has failed")
                    time.sleep(0.1)
                yield server
            finally:
                process.send_signal(signal.SIGINT)
