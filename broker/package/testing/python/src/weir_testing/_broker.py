"""Starts and stops a broker.

The broker stops when its standard input closes. This process holds the other end, so the broker goes with it, however
it ends. What the broker prints goes to a file without a name, which nobody has to read or remove.
"""

from __future__ import annotations

import os
import subprocess
import tempfile
import time
from typing import IO, TYPE_CHECKING

from . import _binary

if TYPE_CHECKING:
    from collections.abc import Mapping
    from types import TracebackType

# Between two looks for the line that says that the broker serves.
_PAUSE_SECONDS = 0.001
# Until a broker that was told to stop is killed.
_STOP_SECONDS = 10.0


class StartError(RuntimeError):
    """The broker did not start; the message has its log."""


class Broker:
    """A broker that runs; made by :func:`start`."""

    bootstrap_servers: str
    """What clients take as ``bootstrap.servers``: ``127.0.0.1:PORT``."""
    admin_url: str
    """Where ``/readyz`` and ``/metrics`` are."""

    def __init__(self, process: subprocess.Popen[bytes], output: IO[bytes], ready: dict[str, str]) -> None:
        """Take over a process that has said that it serves."""
        self._process = process
        self._output = output
        self._last_log = ""
        self.bootstrap_servers = ready["kafka"]
        self.admin_url = f"http://{ready['admin']}"

    @property
    def pid(self) -> int:
        """The number of its process."""
        return self._process.pid

    def log(self) -> str:
        """Everything that the broker has printed so far."""
        return self._last_log if self._output.closed else _read(self._output)

    def stop(self) -> None:
        """Stop the broker and remove its data; no error where it has ended."""
        if not self._output.closed:
            _end(self._process)
            self._last_log = _read(self._output)
            self._output.close()

    def __enter__(self) -> Broker:
        """Give the broker itself."""
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Stop the broker."""
        self.stop()


def start(
    settings: Mapping[str, object] | None = None,
    *,
    binary: str | os.PathLike[str] | None = None,
    timeout: float = 30.0,
) -> Broker:
    """Start a broker on a free port of the loopback, and return when it serves.

    :param settings: the broker's settings, by Kafka's names: ``{"num.partitions": 3}``.
    :param binary: the path of ``weir``; else ``WEIR_BIN``, the one in this package, or the one on ``PATH``.
    :param timeout: seconds that the start may take.
    """
    command = [_binary.find(binary), "serve", "--ephemeral", "--stop-with-stdin"]
    for name, value in (settings or {}).items():
        text = str(value).lower() if isinstance(value, bool) else str(value)
        command += ["--set", f"{name}={text}"]
    output = tempfile.TemporaryFile()  # noqa: SIM115 (whoever stops the broker closes it)
    try:
        # In a session of its own: Ctrl-C ends the tests, whose last steps may still need the broker.
        process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=output, stderr=subprocess.STDOUT, start_new_session=True
        )
        try:
            return Broker(process, output, _wait_until_ready(process, output, timeout))
        except BaseException:
            _end(process)
            raise
    except BaseException:
        output.close()
        raise


def _wait_until_ready(process: subprocess.Popen[bytes], output: IO[bytes], timeout: float) -> dict[str, str]:
    deadline = time.monotonic() + timeout
    while True:
        has_ended = process.poll() is not None
        text = _read(output)
        for line in text.splitlines(keepends=True):
            if line.startswith("weir ready ") and line.endswith("\n"):
                return dict(word.split("=", 1) for word in line.split() if "=" in word)
        if has_ended:
            raise StartError(f"weir exited with status {process.returncode} during startup:\n{text}")
        if time.monotonic() > deadline:
            raise StartError(f"weir is not ready after {timeout} s:\n{text}")
        time.sleep(_PAUSE_SECONDS)


def _read(output: IO[bytes]) -> str:
    # At a position of its own: the broker writes at the file's.
    content = os.pread(output.fileno(), os.fstat(output.fileno()).st_size, 0)
    return content.decode(errors="replace")


def _end(process: subprocess.Popen[bytes]) -> None:
    # By a signal: a child that this process forked may hold the other end of the standard input as well.
    process.terminate()
    try:
        process.wait(_STOP_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
    if process.stdin:
        process.stdin.close()
