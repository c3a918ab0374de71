"""Asks a server a query, and compares two answers."""

import re
from dataclasses import dataclass

import psycopg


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
