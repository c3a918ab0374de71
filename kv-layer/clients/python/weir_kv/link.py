"""The calls that tables and transactions share."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from . import kv_pb2 as pb
from . import rows
from .error import translated
from .kv_pb2_grpc import KvStub

#: The most rows of a request.
MOST_ROWS = 10_000


@dataclass(frozen=True)
class Link:
    """A broker, and how it is called."""

    stub: KvStub
    login: tuple[tuple[str, str], ...]
    timeout: float

    def get(self, table: str, keys: Iterable[rows.Key]) -> list[rows.Row | None]:
        """Asks until all keys are answered."""
        asked = [rows.raw(key) for key in keys]
        found: list[rows.Row | None] = []
        with translated():
            while len(found) < len(asked):
                request = pb.GetRequest(table=table, keys=asked[len(found) : len(found) + MOST_ROWS])
                reply = self.stub.Get(request, timeout=self.timeout, metadata=self.login)
                found += [rows.row(row) if row.revision else None for row in reply.rows]
        return found

    def find(self, request: pb.FindRequest) -> Iterator[pb.FindReply]:
        """The replies of a search, which ends when nobody takes them any more."""
        replies = self.stub.Find(request, metadata=self.login)
        try:
            with translated():
                yield from replies
        finally:
            replies.cancel()
