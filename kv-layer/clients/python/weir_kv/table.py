"""The rows of one table."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Literal

from . import kv_pb2 as pb
from . import rows
from .error import WeirError, translated
from .link import Link
from .rows import ALL, Key, Query, Row, Value
from .watch import Watch


class Table:
    """Of a write `only_if` is `"absent"`, `"present"` or a revision, and `ttl` the seconds after which the row ends."""

    def __init__(self, link: Link, name: str) -> None:
        self._link, self.name = link, name

    def define(self, *indexes: str, values: Literal["json", "bytes"] = "json", keys: str = "") -> list[str]:
        """Makes the table if there is none, and adds indexes such as `city+age` and `email:unique`. Gives all that it has."""
        request = pb.DefineRequest(table=self.name, values=values, keys=keys, indexes=indexes)
        with translated():
            return list(self._link.stub.Define(request, timeout=self._link.timeout, metadata=self._link.login).indexes)

    def get(self, key: Key) -> Row | None:
        """A row, if there is one."""
        return self.get_many([key])[0]

    def get_many(self, keys: Iterable[Key]) -> list[Row | None]:
        """The row of each key."""
        return self._link.get(self.name, keys)

    def find(
        self, query: Query = ALL, *, order: str = "", limit: int = 0, select: str = "", any_order: bool = False
    ) -> Iterator[Row]:
        """Rows as they come, by `order` or by their keys; `any_order` is faster for many. A `limit` of 0 is none."""
        request = pb.FindRequest(query=query.message(self.name), order=order, limit=limit, select=select, any_order=any_order)
        for reply in self._link.find(request):
            yield from map(rows.row, reply.rows)

    def count(self, query: Query = ALL) -> int:
        """How many rows it finds."""
        with translated():
            return self._link.stub.Count(query.message(self.name), timeout=self._link.timeout, metadata=self._link.login).count

    def watch(self, query: Query = ALL, *, current: bool = False, after: str | None = None) -> Watch:
        """Changes from now on, or `after` a place. With `current` the rows that there are come first."""
        request = pb.WatchRequest(query=query.message(self.name), current=current)
        if after is not None:
            request.after = after
        return Watch(self._link, request)

    def put(self, key: Key, value: Value, *, only_if: str | None = None, ttl: float | None = None) -> str:
        """Writes a row, and gives its revision."""
        return self._one(key, rows.put(value), only_if, ttl).revision

    def put_many(self, many: Iterable[tuple[Key, Value]], *, ttl: float | None = None) -> list[str | WeirError]:
        """Writes up to 10,000 rows in one trip, each for itself. Gives the revision of each, or why it was not written."""
        results = self._write([rows.write(self.name, key, rows.put(value), ttl=ttl) for key, value in many])
        return [WeirError(result.failure) if result.HasField("failure") else result.revision for result in results]

    def merge(self, key: Key, fields: Mapping[str, Any], *, only_if: str | None = None, ttl: float | None = None) -> str:
        """Changes some fields of a row; `None` removes one."""
        return self._one(key, pb.RowWrite(merge_json=rows.text(fields)), only_if, ttl).revision

    def add(self, key: Key, by: int = 1, *, ttl: float | None = None) -> int:
        """Adds to a counter in a table of bytes, and gives what it is now."""
        return self._one(key, pb.RowWrite(add=by), None, ttl).number

    def touch(self, key: Key, *, only_if: str | None = None, ttl: float | None = None) -> str:
        """Gives a row another end, or none."""
        return self._one(key, pb.RowWrite(touch=True), only_if, ttl).revision

    def delete(self, key: Key, *, only_if: str | None = None) -> bool:
        """Says whether there was a row."""
        return bool(self._one(key, pb.RowWrite(delete=True), only_if, None).revision)

    def _one(self, key: Key, change: pb.RowWrite, only_if: str | None, ttl: float | None) -> pb.Written:
        [result] = self._write([rows.write(self.name, key, change, only_if, ttl)])
        if result.HasField("failure"):
            raise WeirError(result.failure)
        return result

    def _write(self, writes: list[pb.RowWrite]) -> list[pb.Written]:
        request = pb.WriteRequest(table=self.name, writes=writes)
        with translated():
            return list(self._link.stub.Write(request, timeout=self._link.timeout, metadata=self._link.login).results)
