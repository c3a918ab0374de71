"""Rows of any tables that are written together."""

from collections.abc import Mapping
from typing import Any

from . import kv_pb2 as pb
from . import rows
from .error import translated
from .link import Link
from .rows import ALL, Key, Query, Row, Value


class Transaction:
    """Notes what is read, and keeps what is written until the end: reads do not see it, and a row is written once."""

    def __init__(self, link: Link) -> None:
        self._link, self._request = link, pb.CommitRequest()

    def get(self, table: str, key: Key) -> Row | None:
        """A row, which has to be the same at the end."""
        [row] = self._link.get(table, [key])
        self._request.reads.add(table=table, key=rows.raw(key), revision=row.revision if row else "")
        return row

    def find(self, table: str, query: Query = ALL, *, order: str = "", limit: int = 0) -> list[Row]:
        """Rows, which it has to find at the end, too, and no others."""
        replies = list(self._link.find(pb.FindRequest(query=query.message(table), order=order, limit=limit, for_commit=True)))
        self._request.searches.extend(reply.search for reply in replies if reply.search)
        return [rows.row(row) for reply in replies for row in reply.rows]

    def put(self, table: str, key: Key, value: Value, *, ttl: float | None = None) -> None:
        """Writes a row."""
        self._request.writes.append(rows.write(table, key, rows.put(value), ttl=ttl))

    def merge(self, table: str, key: Key, fields: Mapping[str, Any]) -> None:
        """Changes some fields of a row."""
        self._request.writes.append(rows.write(table, key, pb.RowWrite(merge_json=rows.text(fields))))

    def add(self, table: str, key: Key, by: int = 1) -> None:
        """Adds to a counter."""
        self._request.writes.append(rows.write(table, key, pb.RowWrite(add=by)))

    def delete(self, table: str, key: Key) -> None:
        """Deletes a row."""
        self._request.writes.append(rows.write(table, key, pb.RowWrite(delete=True)))

    def commit(self) -> None:
        """Ends it; `Client.transaction` does that."""
        request, self._request = self._request, pb.CommitRequest()
        if request.ByteSize():
            with translated():
                self._link.stub.Commit(request, timeout=self._link.timeout, metadata=self._link.login)
