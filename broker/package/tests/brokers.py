"""Brokers on the loopback, for tests that look at them with the programs of others."""

import os
import socket
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import TypeVar

PACKAGE = Path(__file__).resolve().parents[1]
PROJECT = PACKAGE.parents[1]
BINARY = Path(os.environ.get("WEIR_BIN", PROJECT / "target/release/weir")).resolve()
# For a machine that is busy; nothing waits this long by intent.
SECONDS = 90

T = TypeVar("T")


def until(what: Callable[[], T], told: Callable[[], object]) -> T:
    """Asks until the answer is true; `told` says what is there instead."""
    end = time.monotonic() + SECONDS
    while not (found := what()):
        if time.monotonic() > end:
            raise AssertionError(f"it did not come to be: {told()}")
        time.sleep(0.1)
    return found


def free_ports(count: int) -> list[int]:
    """Ports that nobody listens on."""
    with ExitStack() as held:
        sockets = [held.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [each.getsockname()[1] for each in sockets]


def start(ending: ExitStack, log: Path, *command: str | Path, environment: dict[str, str]) -> subprocess.Popen[bytes]:
    """Starts a process, which is killed when `ending` closes."""
    with open(log, "wb") as file:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, env=environment)
    ending.callback(process.wait)
    ending.callback(process.kill)
    return process


class Broker:
    """A broker on free ports, with its data and its log in `folder`."""

    def __init__(self, ending: ExitStack, folder: Path, *options: str, environment: dict[str, str] | None = None):
        folder.mkdir()
        self.log = folder / "log"
        # The nodes of a cluster find their secret in the home that they share.
        self.home = {"HOME": str(folder.parent)}
        variables = self.home | {"KAFKA_LISTENERS": "PLAINTEXT://127.0.0.1:0"} | (environment or {})
        self.process = start(ending, self.log, BINARY, "serve", "--kafka-env", "--data-dir", folder / "data",
                             "--admin-listen", "127.0.0.1:0", *options, environment=variables)

    def address(self, name: str) -> str:
        """Where `kafka` or `admin` listens, once it is ready."""
        until(lambda: "version=" in self.said() or self.process.poll() is not None, self.said)
        _, ready, words = self.said().partition("weir ready")
        assert ready, self.said()
        return words.partition(f" {name}=")[2].split()[0]

    def tool(self, *words: str, text: str = "") -> str:
        """What a command prints that has to succeed."""
        done = subprocess.run([BINARY, "-b", self.address("kafka"), *words], input=text, text=True, capture_output=True,
                              env=self.home, timeout=SECONDS, check=False)
        assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"
        return done.stdout

    def said(self) -> str:
        """What it has printed."""
        return self.log.read_text()
