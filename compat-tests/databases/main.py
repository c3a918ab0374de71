"""Checks of tables in SQL databases: `main.py WEIR UNPACKED FOLDER GROUP [TEXT...]`, with `exports/tool.py` on the path.

The brokers are named by WEIR_BOOTSTRAP. Of the group's checks those run that have one of the texts in their names; each database has a thread.
"""

import os
import sys
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import changing
import declared
import following
import guards
import once
import pooled
import tool
from servers import PASSWORD, Database, MariaDb, Postgres, Sqlite

OF_EACH = [once.there_and_back, once.their_types, once.their_table, following.exactly_once, following.later_rows, following.polling,
           guards.other_tables, guards.colliding_keys, guards.changed_values, guards.large_rows,
           changing.moving_values, changing.random_writes, changing.required_columns, changing.widening, changing.earlier_release,
           declared.evolving_columns, declared.unreliable_types]
OF_SERVERS = [guards.hidden_rows, guards.certificates, changing.refused_widening]
OF_POSTGRES = [pooled.session_pool, pooled.transaction_pool]
CHECK_FILES = ("once", "following", "guards", "changing", "pooled", "declared")


def tell(*words: object) -> None:
    """A line as `harness/programs.py` wants it, in one write."""
    os.write(1, ("\t".join(map(str, words)) + "\n").encode())


def run(name: str, check: tool.Check) -> None:
    """Runs a check."""
    begun = time.monotonic()
    try:
        outcome, detail = "ok", check()
    except Exception as problem:
        traceback.print_exc()
        lines = [frame.lineno for frame in traceback.extract_tb(problem.__traceback__) if Path(frame.filename).stem in CHECK_FILES]
        outcome, detail = "fail", f"lines {lines}: {problem!r}"[:1500]
    tell("CHECK", name, outcome, int((time.monotonic() - begun) * 1000), detail)


def main() -> None:
    """Runs the checks that are asked for."""
    tool.BINARY, unpacked, folder, group, *texts = sys.argv[1:]
    os.chdir(folder)
    os.environ["WEIR_DATABASE_PASSWORD"] = PASSWORD

    def is_planned(name: str) -> bool:
        if is_wanted := not texts or any(text in name for text in texts):
            tell("PLAN", name)
        return is_wanted

    def run_alone(check: tool.Check) -> None:
        if is_planned(name := f"databases.{check.__name__}"):
            run(name, check)

    def run_on(kind: str, start: Callable[[ExitStack], Database]) -> None:
        fitting: list[Callable[..., str]] = [*OF_EACH, *([] if kind == "sqlite" else OF_SERVERS),
                                             *(OF_POSTGRES if kind == "postgres" else [])]
        checks = {name: check for check in fitting if is_planned(name := f"databases.{kind}.{check.__name__}")}
        if checks:
            with ExitStack() as stack:
                database = start(stack)
                for name, check in checks.items():
                    run(name, partial(check, database))

    if group == "cluster":
        return run_alone(following.cluster)
    with ThreadPoolExecutor(5) as pool:
        for future in [pool.submit(run_on, "sqlite", lambda _: Sqlite()),
                       pool.submit(run_on, "postgres", lambda stack: Postgres(stack, Path(unpacked))),
                       pool.submit(run_on, "mariadb", lambda stack: MariaDb(stack, Path(unpacked))),
                       pool.submit(run_alone, changing.lasting_duplicate),
                       pool.submit(run_alone, guards.endless_value),
                       pool.submit(run_alone, following.broker_lost)]:
            future.result()


if __name__ == "__main__":
    main()
