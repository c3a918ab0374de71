"""Child processes that never outlive the runner, and free ports."""

import ctypes
import os
import signal
import socket
import subprocess
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Iterator
from weakref import WeakSet

PR_SET_PDEATHSIG = 1

_libc = ctypes.CDLL(None, use_errno=True)

# Set when the runner is being ended: nothing more is started.
ending = threading.Event()

_children: WeakSet[subprocess.Popen] = WeakSet()
_children_lock = threading.Lock()
# The attribute `scopes` has a list of children for each `deadline` that the thread is in.
_thread = threading.local()


class Failure(Exception):
    """Something that fails a check or a step, in one sentence for the user."""


def die_with_parent() -> None:
    """In the child: the kernel kills it when the runner goes, however that happens."""
    _libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)


def start(command: list[str], log: Path, **options) -> subprocess.Popen:
    """Starts a process whose output goes to the end of a file, unless the options say otherwise."""
    if ending.is_set():
        raise Failure("the run was interrupted")
    with open(log, "ab") as output:
        options.setdefault("stdout", output)
        options.setdefault("stderr", output)
        options.setdefault("stdin", subprocess.DEVNULL)
        process = subprocess.Popen(command, preexec_fn=die_with_parent, **options)
    with _children_lock:
        _children.add(process)
    for scope in getattr(_thread, "scopes", ()):
        scope.append(process)
    return process


def end_all() -> None:
    """Kills all children, so that the threads that wait for them unwind."""
    ending.set()
    with _children_lock:
        for process in _children:
            process.kill()


@contextmanager
def deadline(seconds: float) -> Iterator[None]:
    """Fails a block that takes too long. A thread cannot be interrupted, so this kills the children that the block has started."""
    children: list[subprocess.Popen] = []
    finished, expired = threading.Event(), threading.Event()

    def watch() -> None:
        # It keeps watching after the deadline, as the block may start further children.
        while not finished.wait(1 if expired.is_set() else seconds):
            expired.set()
            for process in children:
                process.kill()

    outer = getattr(_thread, "scopes", ())
    _thread.scopes = (*outer, children)
    threading.Thread(target=watch, daemon=True).start()
    try:
        yield
    finally:
        finished.set()
        _thread.scopes = outer
        if expired.is_set():
            raise Failure(f"timed out after {seconds:.0f} s")


def run(command: list[str], log: Path, what: str, seconds: float = 900, **options) -> None:
    """Runs a process to its end; its failure or delay raises a `Failure`, with the end of its output."""
    process = start(command, log, process_group=0, **options)
    try:
        code = process.wait(timeout=seconds)
    except subprocess.TimeoutExpired:
        raise Failure(f"{what} took longer than {seconds:.0f} s; its output is in {log}")
    finally:
        stop_group(process, 0)
    if code != 0:
        raise Failure(f"{what} failed with exit code {code}:\n{tail(log)}")


def stop(process: subprocess.Popen, seconds: float) -> int:
    """Asks a process to end, kills it when it does not; returns its exit code."""
    if process.poll() is None and seconds > 0:
        process.send_signal(signal.SIGTERM)
        try:
            process.wait(timeout=seconds)
        except subprocess.TimeoutExpired:
            pass
    if process.poll() is None:
        process.kill()
        process.wait()
    return process.returncode


def stop_group(process: subprocess.Popen, seconds: float) -> None:
    """Stops a process that was started with `process_group=0`, and kills the descendants that it leaves behind."""
    try:
        stop(process, seconds)
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)


def await_line(process: subprocess.Popen, log: Path, text: str, seconds: float) -> str:
    """Waits for a line with this text in the process's log and returns the line."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        if log.exists():
            for line in log.read_text(errors="replace").splitlines(keepends=True):
                if text in line and line.endswith("\n"):
                    return line.strip()
        if process.poll() is not None:
            raise Failure(f"{process.args[0]} ended with code {process.returncode}:\n{tail(log)}")
        time.sleep(0.1)
    raise Failure(f"no '{text}' within {seconds:.0f} s; the output is in {log}:\n{tail(log)}")


def free_ports(count: int) -> list[int]:
    """Ports of the loopback address that nobody uses right now."""
    sockets = [socket.socket() for _ in range(count)]
    try:
        for each in sockets:
            each.bind(("127.0.0.1", 0))
        return [each.getsockname()[1] for each in sockets]
    finally:
        for each in sockets:
            each.close()


@contextmanager
def reserved_ports(count: int) -> Iterator[list[int]]:
    """Ports that the system hands to nobody meanwhile, even while their server is dead. A server may listen on them."""
    with ExitStack() as held:
        sockets = [held.enter_context(socket.socket()) for _ in range(count)]
        for each in sockets:
            each.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            each.bind(("127.0.0.1", 0))
        yield [each.getsockname()[1] for each in sockets]


def tail(log: Path, lines: int = 20) -> str:
    """The end of a file, for messages."""
    if not log.exists():
        return "(no output)"
    with open(log, "rb") as file:
        file.seek(max(0, os.fstat(file.fileno()).st_size - 20_000))
        return "\n".join(file.read().decode(errors="replace").splitlines()[-lines:])
