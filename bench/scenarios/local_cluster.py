"""A cluster of brokers on the loopback address, for the table benchmarks. Linux only."""

import os
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

from one_table import Broker

RETRY_SECONDS = 120


class Cluster:
    """Brokers with the ids 1 to `size`. Each keeps its addresses and its data when it is started again."""

    def __init__(self, weir: Path, folder: Path, size: int) -> None:
        self.weir, self.folder, self.nodes = weir, folder, range(1, size + 1)
        with ExitStack() as stack:
            ports = [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(3 * size)]
        self.peers, self.addresses, self.admins = ({node: f"127.0.0.1:{ports.pop()}" for node in self.nodes} for _ in range(3))
        self.processes: dict[int, subprocess.Popen[str]] = {}

    def start(self, *nodes: int) -> None:
        """Starts these brokers, and waits until they are ready."""
        members = ",".join(f"{node}@{address}" for node, address in self.peers.items())
        for node in nodes:
            command = [str(self.weir), "serve", f"--node-id={node}", f"--cluster={members}", f"--data-dir={self.folder / str(node)}",
                       f"--listen={self.addresses[node]}", f"--admin-listen={self.admins[node]}"]
            with (self.folder / f"{node}.log").open("a") as log:
                environment = os.environ | {"XDG_STATE_HOME": str(self.folder)}
                self.processes[node] = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, env=environment, text=True)
        for node in nodes:
            output = self.processes[node].stdout
            if not (output and output.readline()):
                sys.exit(f"broker {node} did not start:\n{(self.folder / f'{node}.log').read_text()}")

    def kill(self, *nodes: int) -> None:
        """Sends these brokers SIGKILL."""
        for node in nodes:
            with self.processes.pop(node) as process:
                process.kill()

    def brokers(self) -> dict[Broker, str]:
        """The running brokers, each with its admin address."""
        return {Broker(self.weir, self.addresses[node], process.pid): self.admins[node] for node, process in self.processes.items()}


@contextmanager
def cluster(weir: Path, folder: Path, size: int) -> Iterator[Cluster]:
    """Runs a new cluster with its data in `folder`."""
    folder.mkdir(exist_ok=True)
    running = Cluster(weir, folder, size)
    try:
        running.start(*running.nodes)
        yield running
    finally:
        running.kill(*running.processes)


def get(address: str, path: str) -> bytes:
    """The body of the first response that is neither "unavailable" nor a timeout."""
    deadline = time.monotonic() + RETRY_SECONDS
    while True:
        with closing(HTTPConnection(address)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            body = response.read()
        if response.status == 200:
            return body
        if response.status not in (503, 504) or time.monotonic() > deadline:
            sys.exit(f"{path}: {response.status} {body.decode()}")
        time.sleep(0.05)


def metric(admin: str, name: str) -> float:
    """The value of a metric without labels."""
    lines = get(admin, "/metrics").decode().splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith(f"{name} "))
