"""Checks of exports, imports, snapshots and the shell: `main.py WEIR FOLDER GROUP [TEXT...]`.

The brokers are named by WEIR_BOOTSTRAP. Of the group's checks those run that have one of the texts in their names.
"""

import os
import sys
import time
import traceback

import elsewhere
import formats
import moments
import shell
import tool


def checks(group: str) -> list[tool.Check]:
    """Those of a group."""
    if group == "iceberg":
        from iceberg.checks import CHECKS

        return [*CHECKS]
    if group != "alone":
        return [{"cluster": elsewhere.cluster, "secured": elsewhere.secured}[group]]
    # Its libraries take seconds to load.
    import others

    return [*formats.CHECKS, *others.CHECKS, *moments.CHECKS, *shell.CHECKS]


def main() -> None:
    """Runs the checks, and tells of them as `harness/programs.py` wants it."""
    tool.BINARY, folder, group, *texts = sys.argv[1:]
    os.chdir(folder)
    named = {f"exports.{check.__name__}": check for check in checks(group)}
    chosen = {name: check for name, check in named.items() if not texts or any(text in name for text in texts)}
    for name in chosen:
        print(f"PLAN\t{name}", flush=True)
    for name, check in chosen.items():
        begun = time.monotonic()
        try:
            outcome, detail = "ok", check()
        except Exception as problem:
            traceback.print_exc()
            line = next(frame for frame in traceback.extract_tb(problem.__traceback__) if frame.name == check.__name__).lineno
            outcome, detail = "fail", f"line {line}: {problem!r}"[:1500]
        print(f"CHECK\t{name}\t{outcome}\t{int((time.monotonic() - begun) * 1000)}\t{detail}", flush=True)


if __name__ == "__main__":
    main()
