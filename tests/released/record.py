#!/usr/bin/env python3
"""Records the listings of a release, from the binary in $WEIR_BIN and from a build of its libraries."""

import argparse
from pathlib import Path

import listing
from interfaces import OBSERVERS, observe, shapes
from rust_api import entries, rustdoc


def main() -> None:
    names = [*OBSERVERS, "rust"]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("release", help="name of the folder in releases/")
    parser.add_argument("build_messages", type=Path, nargs="?", help="output of a Cargo build with --message-format json")
    parser.add_argument("--only", nargs="+", choices=names, default=names, help="record only these listings")
    rustdoc.add_options(parser)
    options = parser.parse_args()
    if "rust" in options.only and options.build_messages is None:
        parser.error("the Rust listing needs build_messages")
    for name in options.only:
        if name == "rust":
            crates = rustdoc.document(options.workspace.resolve(), options.build_messages, options.cache.resolve())
            listings = {f"rust/{crate}": lines for crate, lines in entries.record(crates).items()}
        else:
            listings = {name: shapes.without_implied(observe(name))}
        for file, lines in listings.items():
            listing.write(listing.RELEASES / options.release / f"{file}.txt", lines)
            print(f"{file}: {len(lines)} entries")


if __name__ == "__main__":
    main()
