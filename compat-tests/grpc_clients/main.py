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
from harness.brokers import COMMON, Weir
from harness.grpc_clients import DRIVERS


def main() -> None:
    """Runs the checks whose names have one of the arguments in them."""
    Weir.binary, wanted = Path(sys.argv[1]), sys.argv[2:] or [""]
    directory = Path(os.environ["WEIR_COMPAT_DIRECTORY"]) / "grpc"
    with Weir(directory / "shared", COMMON) as broker, ExitStack() as started:
        drivers = [started.enter_context(Driver(language, directory)) for language in DRIVERS]
        checks: dict[str, Callable[[], str]] = {"generated": clients.generated}
        checks |= {driver.language: partial(clients.alone, broker, driver) for driver in drivers}
        checks |= {it.__name__: partial(it, broker) for it in (clients.examples, door.streams, door.together, door.refusals, door.resets)}
        checks |= {it.__name__: partial(it, directory / it.__name__, drivers) for it in (clients.cluster, clients.restarts, guarded.secured)}
        checks["ends"] = partial(door.ends, directory / "ends")
        checks["malformed"] = partial(malformed.malformed, directory / "malformed")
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


if __name__ == "__main__":
    main()
