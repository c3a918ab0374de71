"""Commands of `weir-bench`: each prints one line of JSON, or a sentence about what went wrong."""

import json
import os
import select
import subprocess
import time
from contextlib import AbstractContextManager
from pathlib import Path

from . import device, paths
from .cluster import is_running, members, pids
from harness import keys
from harness.process import Failure, start, stop

# A command has so long beyond what it measures: filling, creating thousands of partitions, ending.
PATIENCE_SECONDS = 300


class Load:
    """A command that runs beside others; `with` ends it whatever happens."""

    def __init__(self, *arguments: object, program: Path | None = None):
        program = program or paths.LOAD
        self.name = f"{program.name} {arguments[0]}"
        self._log = paths.LOGS / "weir-bench.log"
        self._process = start([str(program), *map(str, arguments)], self._log, stdout=subprocess.PIPE,
                              stderr=subprocess.PIPE, text=True)

    def __enter__(self):
        return self

    def __exit__(self, *_) -> None:
        stop(self._process, 0)
        self._process.stdout.close()
        self._process.stderr.close()

    @property
    def pid(self) -> int:
        return self._process.pid

    def line(self, seconds: float) -> dict:
        """Waits for a line that it prints while it goes on."""
        line = b""
        # Byte by byte: select knows nothing of a next line that a buffer has.
        while not line.endswith(b"\n"):
            if not select.select([self._process.stdout], [], [], seconds)[0]:
                raise Failure(f"{self.name} printed nothing for {seconds:.0f} s")
            if not (byte := os.read(self._process.stdout.fileno(), 1)):
                return self.answer(seconds)
            line += byte
        return json.loads(line)

    def wait(self) -> None:
        """Waits for the end of one that has said everything."""
        if self._process.wait() != 0:
            self.answer()

    def ended(self) -> bool:
        return self._process.poll() is not None

    def answer(self, seconds: float = PATIENCE_SECONDS) -> dict:
        """Waits for its end and returns what it printed."""
        try:
            output, problems = self._process.communicate(timeout=seconds)
        except subprocess.TimeoutExpired:
            raise Failure(f"{self.name} took longer than {seconds:.0f} s")
        if self._process.returncode != 0 or not output.strip():
            raise Failure(f"{self.name} failed with exit code {self._process.returncode}: {_said(problems)}")
        return json.loads(output.strip().splitlines()[-1])


def _said(problems: str) -> str:
    """The line that says what is wrong, among what a broker that it started may have logged."""
    lines = problems.strip().splitlines() or ["no error output"]
    return next((line for line in reversed(lines) if line.startswith(("weir-bench:", "error:"))), lines[-1])


def call(*arguments: object, seconds: float = PATIENCE_SECONDS) -> dict:
    """Runs a command to its end."""
    with Load(*arguments) as load:
        return load.answer(seconds)


def on(server) -> list[object]:
    """The options that name a server and the processes to be sampled."""
    return ["--server", server.listens, *(f"--pid={pid}" for pid in pids(server))]


def over_tls(server) -> list[object]:
    """The options that send a load to the server's listener with TLS."""
    return ["--tls-server", server.tls, "--tls-trust", keys.FOLDER / "ca.crt"]


class Topic:
    """A topic for one measurement: `with` creates it and deletes it. Each broker has a replica, unless fewer are named."""

    _count = 0

    def __init__(self, server, partitions: int, replicas: int = 0, **configs: str):
        # Names of runs never meet: a server may still be deleting the last one's.
        Topic._count += 1
        self.name = f"bench-{int(time.time())}-{Topic._count}"
        self.partitions = partitions
        self._server = server
        self._replicas = replicas or len(members(server))
        self._configs = configs

    def __enter__(self):
        named = [f"{key.replace('_', '.')}={value}" for key, value in self._configs.items()]
        configs = [word for config in named for word in ("--config", config)]
        call("topic", "--server", self._server.listens, *self.options(), "--replicas", self._replicas, *configs)
        return self

    def __exit__(self, *_) -> None:
        # A server that was ended meanwhile has nothing to delete.
        if is_running(self._server):
            call("delete-topic", "--server", self._server.listens, "--topic", self.name)

    def device_writes(self) -> AbstractContextManager[dict[str, float]]:
        """Counts the bytes that a load on this topic has written to the device, and the kernel's CPU time for that."""
        return device.writes([broker.data for broker in members(self._server)], self.name)

    def options(self) -> list[object]:
        return ["--topic", self.name, "--partitions", self.partitions]
