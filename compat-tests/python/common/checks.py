"""Running checks and reporting them as the runner reads it: "PLAN name", then "CHECK name ok|fail ms detail"."""

import os
import sys
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from typing import Callable, Sequence, TypeVar

# How long a check waits for something that must come; generous, as other work shares the machine.
PATIENCE_SECONDS = int(os.environ.get("WEIR_COMPAT_PATIENCE", "300"))

# The checks of this kind run if the runner has said how the broker is restarted, and then no others.
RESTART = "restart."
WITH_RESTARTS = "WEIR_COMPAT_CONTROL" in os.environ
# Whether the runner kills a leader in each check. It then names the checks, one at a time.
WITH_KILLS = "WEIR_COMPAT_KILLS" in os.environ
# A member's session has to outlast the election of a coordinator, and the search for it.
SESSION_MS = 12_000 if WITH_KILLS else 6000

Body = Callable[[], str]
T = TypeVar("T")


class Checks:
    """The checks of one client."""

    def __init__(self) -> None:
        self._bodies: dict[str, Body] = {}
        self._output = threading.Lock()

    def add(self, name: str, body: Body) -> None:
        """A check; its body says in a few words what was compared, and raises when the broker did something else."""
        self._bodies[name] = body

    def run(self, threads: int, filters: Sequence[str]) -> None:
        """Runs those whose name contains one of the filters (all without a filter)."""
        chosen = [name for name in self._bodies if name.startswith(RESTART) == WITH_RESTARTS
                  and (not filters or any(text in name for text in filters))]
        for name in chosen:
            self._print("PLAN", name)
        if WITH_KILLS:
            self._print("NEXT")
            for line in sys.stdin:
                self._run(line.strip())
                self._print("NEXT")
            return
        with ThreadPoolExecutor(threads) as pool:
            for name in chosen:
                pool.submit(self._run, name)

    def _run(self, name: str) -> None:
        start = time.monotonic()
        verdict = "ok"
        try:
            detail = self._bodies[name]()
        except BaseException as problem:
            verdict = "fail"
            place = traceback.extract_tb(problem.__traceback__)
            own = [f"{frame.filename.rsplit('/', 1)[-1]}:{frame.lineno}" for frame in place][-3:]
            detail = f"{type(problem).__name__}: {problem} at {' '.join(own)}"
        self._print("CHECK", name, verdict, str(int((time.monotonic() - start) * 1000)), detail)

    def _print(self, *fields: str) -> None:
        line = "\t".join(field.replace("\t", " ").replace("\n", " ") for field in fields)
        with self._output:
            print(line, flush=True)


def equal(expected, found, what: str) -> None:
    """Fails with both values when they differ."""
    if expected != found:
        raise AssertionError(f"{what}: expected {expected!r}, found {found!r}")


def true(holds: bool, what: str) -> None:
    """Fails unless it holds."""
    if not holds:
        raise AssertionError(what)


def eventually(what: str, condition: Callable[[], bool], seconds: float = PATIENCE_SECONDS) -> None:
    """Waits until the condition holds."""
    end = time.monotonic() + seconds
    while not condition():
        true(time.monotonic() < end, f"not within {seconds} s: {what}")
        time.sleep(0.05)


def awaited(what: str, look: Callable[[], T], is_good: Callable[[T], bool]) -> T:
    """Looks until what is found is good, and returns that."""
    end = time.monotonic() + PATIENCE_SECONDS
    while not is_good(found := look()):
        true(time.monotonic() < end, f"not within {PATIENCE_SECONDS} s: {what}; found {found!r}")
        time.sleep(0.05)
    return found


def again(call: Callable[[], T], is_of_kill: Callable[[Exception], bool]) -> T:
    """Where leaders are killed: makes a call again that met a dead one, and that the client leaves to the program."""
    end = time.monotonic() + PATIENCE_SECONDS
    while True:
        try:
            return call()
        except Exception as problem:
            if not (WITH_KILLS and is_of_kill(problem) and time.monotonic() < end):
                raise
            print(f"again after {problem!r}", file=sys.stderr)
            time.sleep(0.1)
