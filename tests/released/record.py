#!/usr/bin/env python3
"""Records the listings of a release, from the binary in $WEIR_BIN."""

import argparse

import listing
from interfaces import OBSERVERS, observe, shapes


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=OBSERVERS, default=OBSERVERS, help="record only these listings")
    for name in parser.parse_args().only:
        entries = shapes.without_implied(observe(name))
        listing.write(listing.BASELINE / f"{name}.txt", entries)
        print(f"{name}: {len(entries)} entries")


if __name__ == "__main__":
    main()
