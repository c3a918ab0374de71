"""The checks of schemas: `main.py WEIR [NAME…]`. It starts its own brokers, and prints what `harness/programs.py` reads."""

import os
import sys
import time
import traceback
from collections.abc import Callable
from functools import partial
from pathlib import Path

import alone
import clients
import guarded
import together
import typed
from harness.brokers import COMMON, Weir


def main() -> None:
    """Runs the checks whose names have one of the arguments in them."""
    Weir.binary, wanted = Path(sys.argv[1]), sys.argv[2:] or [""]
    directory = Path(os.environ["WEIR_COMPAT_DIRECTORY"]) / "schemas"
    with Weir(directory / "shared", COMMON) as broker:
        shared = (clients.avro, clients.json_schema, clients.protobuf, clients.connect, clients.go, clients.java, alone.validation,
                  alone.doors, alone.pages, typed.avro_table, typed.other_tables)
        checks: dict[str, Callable[[], str]] = {f"schemas.{check.__name__}": partial(check, broker) for check in shared}
        for own in (alone.topic, alone.compaction, together.cluster, together.growth, together.too_few_replicas, guarded.secured,
                    typed.late_schema, typed.cluster_table, typed.registry_types, typed.scattered_registry_types):
            checks[f"schemas.{own.__name__}"] = partial(own, directory / own.__name__)
        checks = {name: check for name, check in checks.items() if any(text in name for text in wanted)}
        for name in checks:
            print("PLAN", name, sep="\t", flush=True)
        for name, check in checks.items():
            begun = time.monotonic()
            try:
                outcome, detail = "ok", check()
            except Exception:
                outcome, detail = "fail", " ".join(traceback.format_exc(limit=3).split())
            print("CHECK", name, outcome, int((time.monotonic() - begun) * 1000), detail, sep="\t", flush=True)


if __name__ == "__main__":
    main()
