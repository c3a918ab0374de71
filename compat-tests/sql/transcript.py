"""Sends each line of a transcript as a query, and compares the answer: `transcript.py FILE CONNINFO`.

A line is `query => answer`. The answer is an SQLSTATE, or the last statement's rows or else its command tag; `*` or `!` follows it in an
open or failed transaction. `connect` opens a new connection with more parameters.
"""

import sys
from pathlib import Path

import psycopg
from psycopg import pq


def answer(connection: psycopg.Connection, query: str) -> str:
    """In the transcript's notation."""
    result = connection.pgconn.exec_(query.encode())
    rows = [[result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples)]
    text = b"; ".join(b"|".join(b"NULL" if cell is None else cell for cell in row) for row in rows)
    mark = {pq.TransactionStatus.INTRANS: " *", pq.TransactionStatus.INERROR: " !"}.get(connection.info.transaction_status, "")
    return (result.error_field(pq.DiagnosticField.SQLSTATE) or text or result.command_status or b"").decode() + mark


def main(path: str, place: str) -> None:
    """Runs every line, and fails if any answer differs."""
    connection, failed = psycopg.connect(place), 0
    lines = [line.rsplit(" => ", 1) for line in Path(path).read_text().splitlines() if line and not line.startswith("#")]
    for query, expected in lines:
        if query.startswith("connect "):
            try:
                connection, found = psycopg.connect(f"{place} {query.removeprefix('connect ')}"), "ok"
            except psycopg.OperationalError:
                found = "refused"
        else:
            found = answer(connection, query)
        if found != expected:
            failed += 1
            print(f"{query} => {found}, expected {expected}", file=sys.stderr)
    print(f"{len(lines) - failed} of {len(lines)} checks")
    sys.exit(bool(failed))


if __name__ == "__main__":
    main(*sys.argv[1:])
