#!/usr/bin/env python3
"""Generates docs/reference/{commands,settings,metrics}.md. Without --write, prints a diff and fails if a page is stale."""

import argparse
import difflib
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

PROJECT = Path(__file__).resolve().parents[2]
# The generators use the sandbox, brokers and workloads of the release compatibility tests.
sys.path.append(str(PROJECT / "tests" / "released"))
sys.dont_write_bytecode = True

from generators import commands, metrics, settings  # noqa: E402

PAGES = {"commands.md": commands.page, "settings.md": settings.page, "metrics.md": metrics.page}
NOTICE = "<!-- Generated from the code by `tests/docs/reference.py --write`. Do not edit. -->\n\n"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--weir", type=Path, default=PROJECT / "target" / "debug" / "weir", help="a build of this checkout")
    parser.add_argument("--write", action="store_true", help="write the pages instead of checking them")
    options = parser.parse_args()
    if not options.weir.exists():
        parser.error(f"{options.weir} does not exist: run `cargo build`, or pass --weir")
    os.environ["WEIR_BIN"] = str(options.weir)

    with ThreadPoolExecutor(len(PAGES)) as pool:
        jobs = {name: pool.submit(generate) for name, generate in PAGES.items()}
    is_stale = False
    for name, job in jobs.items():
        path, text = PROJECT / "docs" / "reference" / name, NOTICE + job.result()
        current = path.read_text(encoding="utf-8") if path.exists() else ""
        if options.write:
            path.write_text(text, encoding="utf-8")
        elif current != text:
            is_stale = True
            diff = difflib.unified_diff(current.splitlines(), text.splitlines(), name, "generated", n=1, lineterm="")
            print("\n".join(diff), flush=True)
    if is_stale:
        print(f"docs/reference is stale: run `tests/docs/reference.py --weir {options.weir} --write`", file=sys.stderr)
    return int(is_stale)


if __name__ == "__main__":
    sys.exit(main())
