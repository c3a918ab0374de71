"""Suites that are programs of their own, in any language; README.md says what they are given.

They print these kinds of lines, fields between tabs:

    PLAN   name                      each check that will run
    CHECK  name  ok|fail  ms  detail  how one ended
    NEXT                             in turns: it waits for a line with the name of a check, or for the end of its input
"""

import selectors
import subprocess
import time
from contextlib import suppress
from pathlib import Path
from typing import Callable, Protocol

from .process import ending, start, stop_group, tail
from .results import Result, Results

# The name of a result that concerns no single check.
WHOLE_PROGRAM = "(the program)"


class Turns(Protocol):
    """Tells a program which check to run, one at a time, and has a say in each result."""

    def begin(self, planned: list[str]) -> str | None:
        """The next check, if there is one."""

    def end(self, result: Result) -> Result:
        """What counts, given what the program says."""


def run_program(command: list[str], broker: str, suite: str, results: Results, log: Path, seconds: float,
                environment: dict[str, str], turns: Turns | None = None) -> None:
    """Runs a suite, its results as they come; a planned check without a result has failed.

    In turns, `seconds` is the time for each check.
    """
    process = start(command, log, stdout=subprocess.PIPE, stdin=subprocess.PIPE if turns else subprocess.DEVNULL,
                    env=environment, process_group=0)
    planned: dict[str, bool] = {}
    end = time.monotonic() + seconds
    try:
        for line in _lines(process, lambda: end):
            fields = line.split("\t")
            if fields[0] == "PLAN" and len(fields) == 2:
                # In turns it owes only the results that it is asked for.
                planned[fields[1]] = turns is not None
            elif fields == ["NEXT"] and turns:
                if check := turns.begin(list(planned)):
                    planned[check] = False
                _tell(process, check)
            elif fields[0] == "CHECK" and len(fields) == 5:
                planned[fields[1]] = True
                result = Result(broker, suite, fields[1], fields[2] == "ok", int(fields[3]), fields[4])
                results.add(turns.end(result) if turns else result)
                if turns:
                    end = time.monotonic() + seconds
        code = process.wait(timeout=30) if time.monotonic() < end else None
    except subprocess.TimeoutExpired:
        code = None
    finally:
        stop_group(process, 5)
        process.stdout.close()
    reason = f"no result within {seconds:.0f} s" if code is None else f"no result; exit code {code}"
    for check, seen in planned.items():
        if not seen:
            results.add(Result(broker, suite, check, False, 0, f"{reason}; see {log}"))
    # A check that timed out already accounts for the program's end.
    if (code != 0 or not planned) and (code is not None or all(planned.values())):
        status = "timed out" if code is None else f"exit code {code}"
        results.add(Result(broker, suite, WHOLE_PROGRAM, False, 0,
                           f"{status}; the end of {log}: {' / '.join(tail(log, 3).splitlines())}"))


def _tell(process: subprocess.Popen, check: str | None) -> None:
    """Names the next check, or ends the input. A program that has died shows by its exit code."""
    with suppress(BrokenPipeError):
        if check:
            process.stdin.write(f"{check}\n".encode())
            process.stdin.flush()
        else:
            process.stdin.close()


def _lines(process: subprocess.Popen, end: Callable[[], float]):
    """The lines of the process's output, until it ends or the time is up."""
    selector = selectors.DefaultSelector()
    selector.register(process.stdout, selectors.EVENT_READ)
    pending = b""
    while time.monotonic() < end() and not ending.is_set():
        if not selector.select(timeout=1):
            # A descendant may hold the pipe open after the program has died.
            if process.poll() is not None and not selector.select(timeout=0):
                return
            continue
        chunk = process.stdout.read1(65536)
        if not chunk:
            return
        *lines, pending = (pending + chunk).split(b"\n")
        yield from (line.decode(errors="replace") for line in lines)
