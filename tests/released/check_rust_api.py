#!/usr/bin/env python3
"""Checks that a build keeps the public Rust API of every recorded release."""

import argparse
import gc
import sys
from pathlib import Path

import listing
from rust_api import entries, rustdoc


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build_messages", type=Path, help="output of a Cargo build with --message-format json")
    rustdoc.add_options(parser)
    options = parser.parse_args()
    # Collecting cycles among millions of JSON objects would take longer than the comparison.
    gc.disable()
    crates = rustdoc.document(options.workspace.resolve(), options.build_messages, options.cache.resolve())
    failed = False
    for release in sorted(listing.RELEASES.iterdir()):
        recorded = {entry for path in (release / "rust").iterdir() for entry in listing.read(path)}
        problems = listing.compare(recorded, entries.current(crates, recorded))
        print(f"Rust API of {release.name}, {len(recorded)} entries: " + (f"FAILED\n{problems}" if problems else "ok"))
        failed |= bool(problems)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
