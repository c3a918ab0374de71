"""Sends the same queries to Weir and PostgreSQL, and compares column names, column types and values as text.

The queries are those in probes.sql, and one random query per seed. A probe must agree or fail in both, unless it is marked. A random
query may fail in only one, because the two evaluate different rows and Weir refuses some forms; that must stay rare.

WEIR_POSTGRES is the connection string of a database with the locale C.UTF-8; with_postgres.py provides one.
"""

import argparse
import os
import re
import sys
from collections import Counter
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import psycopg

import data
from generate import Generator

MAX_ONE_SIDED = 0.05
ZONES = ["UTC", "Europe/Oslo", "America/New_York", "Asia/Kolkata"]


@dataclass
class Answer:
    """A result, or an error."""

    columns: list[tuple[bytes | None, int]]
    rows: list[tuple[bytes | None, ...]]
    code: str = ""
    message: str = ""

    def __str__(self) -> str:
        return f"{self.code} {self.message}" if self.code else f"{self.columns} {self.rows}"


def ask(connection: psycopg.Connection, zone: str, query: str) -> Answer:
    connection.pgconn.exec_(f"set timezone = '{zone}'".encode())
    result = connection.pgconn.exec_(query.encode())
    if result.status != psycopg.pq.ExecStatus.TUPLES_OK:
        code = result.error_field(psycopg.pq.DiagnosticField.SQLSTATE) or b"XX000"
        return Answer([], [], code.decode(), result.error_message.decode().partition("\n")[0])
    columns = range(result.nfields)
    rows = [tuple(result.get_value(row, column) for column in columns) for row in range(result.ntuples)]
    # Only a query that ends with ORDER BY fixes its row order.
    if not re.search(r"order by [^()]*$", query):
        rows.sort(key=repr)
    return Answer([(result.fname(column), result.ftype(column)) for column in columns], rows)


def outcome(ours: Answer, theirs: Answer) -> str:
    if ours.code == "XX000" or "bug in DataFusion" in ours.message:
        return "internal error"
    if ours.code:
        return "both fail" if theirs.code else "refused"
    if theirs.code:
        return "only Weir answers"
    if ours.rows != theirs.rows:
        return "different values"
    return "agree" if ours.columns == theirs.columns else "different names or types"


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
