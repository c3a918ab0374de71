"""Sends the same queries to Weir and PostgreSQL, and compares column names, column types and values as text.

The queries are those in probes.sql, and one random query per seed. A probe must agree or fail in both, unless it is marked. A random
query may fail in only one, because the two evaluate different rows and Weir refuses some forms; that must stay rare.

WEIR_POSTGRES is the connection string of a database with the locale C.UTF-8; with_postgres.py provides one.
"""

import argparse
import os
import sys
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import psycopg

import data
from answers import ask, outcome
from generate import Generator

MAX_ONE_SIDED = 0.05
ZONES = ["UTC", "Europe/Oslo", "America/New_York", "Asia/Kolkata"]


def probes() -> list[tuple[str, str, str]]:
    """Zone, query and expected outcome of each line."""
    zone, found = "UTC", []
    for line in (Path(__file__).parent / "probes.sql").read_text().splitlines():
        query, _, expected = line.partition(" --> ")
        if line.startswith("-- zone "):
            zone = line.split()[-1]
        elif query and not line.startswith("--"):
            found.append((zone, query, expected))
    return found


def compare(weir: psycopg.Connection, postgres: psycopg.Connection, seeds: range, is_verbose: bool) -> bool:
    def run(label: str, zone: str, query: str, accepted: set[str]) -> str:
        ours, theirs = ask(weir, zone, query), ask(postgres, zone, query)
        found = outcome(ours, theirs)
        if found not in accepted or (is_verbose and label != "probe" and found not in ("agree", "both fail")):
            if found == "different values" and len(ours.rows) == len(theirs.rows):
                ours.rows, theirs.rows = map(list, zip(*(pair for pair in zip(ours.rows, theirs.rows, strict=True) if pair[0] != pair[1]), strict=True))
            print(f"{label}, {found} [{zone}]: {query}\n    weir     {str(ours)[:400]}\n    postgres {str(theirs)[:400]}")
        failures.append(found not in accepted)
        return found

    failures: list[bool] = []
    same = {"agree", "both fail"}
    probed = Counter(run("probe", zone, query, {expected} if expected else same) for zone, query, expected in probes())
    accepted = same | {"refused", "only Weir answers"}
    generated = Counter(run(f"seed {seed}", ZONES[seed % len(ZONES)], Generator(seed).statement(), accepted) for seed in seeds)
    print(f"probes: {dict(probed)}; random: {dict(generated)}")
    one_sided = generated["refused"] + generated["only Weir answers"]
    return not any(failures) and one_sided <= MAX_ONE_SIDED * len(seeds) and generated["agree"] >= len(seeds) / 2


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("bootstrap", help="Weir's host and port")
    parser.add_argument("--load", metavar="WEIR", help="first create Weir's tables with this binary")
    parser.add_argument("--seeds", type=int, nargs=2, default=(0, 1500), metavar=("FIRST", "END"))
    parser.add_argument("--verbose", action="store_true", help="also print random queries that fail in only one")
    options = parser.parse_args()
    if options.load:
        data.load_weir(options.load, options.bootstrap)
    host, port = options.bootstrap.rsplit(":", 1)
    with ExitStack() as stack:
        weir = stack.enter_context(psycopg.connect(host=host, port=port, user="ana", autocommit=True, client_encoding="UTF8"))
        postgres = stack.enter_context(psycopg.connect(os.environ["WEIR_POSTGRES"], autocommit=True, client_encoding="UTF8"))
        data.load_postgres(postgres)
        sys.exit(not compare(weir, postgres, range(*options.seeds), options.verbose))


if __name__ == "__main__":
    main()
