"""The checks of gRPC: `main.py WEIR [NAME…]`. It starts its own brokers, and prints what `harness/programs.py` reads."""

import os
import sys
import time
import traceback
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import clients
import door
import guarded
import malformed
from cases import Driver
from harness import scattered
from harness.brokers import COMMON, Weir
from harness.grpc_clients import DRIVERS


def main() -> None:
    """Runs the checks whose names have one of the arguments in them."""
    Weir.binary, wanted = Path(sys.argv[1]), sys.argv[2:] or [""]
    directory = Path(os.environ["WEIR_COMPAT_DIRECTORY"]) / "grpc"
    directory.mkdir(exist_ok=True)
    with ExitStack() as started:
        drivers = [started.enter_context(Driver(language, directory)) for language in DRIVERS]
        if mode := os.environ.get(scattered.VARIABLE):
            checks = _scattered_checks(directory, mode, drivers)
        else:
            checks = _checks(directory, started.enter_context(Weir(directory / "shared", COMMON)), drivers)
        checks = {f"grpc.{name}": check for name, check in checks.items() if any(text in f"grpc.{name}" for text in wanted)}
        for name in checks:
            print("PLAN", name, sep="\t", flush=True)
        for name, check in checks.items():
            begun = time.monotonic()
            try:
                outcome, detail = "ok", check()
            except Exception:
                outcome, detail = "fail", " ".join(traceback.format_exc(limit=-3).split())
            print("CHECK", name, outcome, int((time.monotonic() - begun) * 1000), detail, sep="\t", flush=True)


def _checks(directory: Path, broker: Weir, drivers: list[Driver]) -> dict[str, Callable[[], str]]:
    checks: dict[str, Callable[[], str]] = {"generated": clients.generated}
    checks |= {driver.language: partial(clients.alone, broker, driver) for driver in drivers}
    checks |= {it.__name__: partial(it, broker) for it in (clients.examples, door.streams, door.together, door.refusals, door.resets)}
    checks |= {it.__name__: partial(it, directory / it.__name__, drivers) for it in (clients.cluster, clients.restarts, guarded.secured)}
    checks["ends"] = partial(door.ends, directory / "ends")
    checks["malformed"] = partial(malformed.malformed, directory / "malformed")
    return checks


def _scattered_checks(directory: Path, mode: str, drivers: list[Driver]) -> dict[str, Callable[[], str]]:
    def streams(six: scattered.Scattered) -> str:
        six.create("many")
        six.disturb()
        return door.streams(six.entry)

    def run(name: str, check: Callable[[scattered.Scattered], str]) -> str:
        return scattered.Scattered(directory / name, mode).run(check)

    checks = {driver.language: partial(clients.scattered, driver=driver) for driver in drivers}
    return {name: partial(run, name, check) for name, check in (checks | {"streams": streams}).items()}


if __name__ == "__main__":
    main()
