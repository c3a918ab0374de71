"""Rows, queries and writes, and their messages."""

import json
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Literal, TypeAlias

from . import kv_pb2 as pb

Key: TypeAlias = str | bytes
#: An object in a table of JSON, or bytes in a table of bytes.
Value: TypeAlias = Mapping[str, Any] | bytes

_LAST = datetime.max.replace(tzinfo=UTC)
_EPOCH = datetime.fromtimestamp(0, UTC)


@dataclass(frozen=True)
class Row:
    """The latest record of a key."""

    key: bytes
    revision: str
    #: A `dict`, or `bytes`; `None` in a deletion.
    value: Any
    expires: datetime | None


@dataclass(frozen=True)
class Change:
    """What has become of a row. After `restart` drop your copy: all rows follow."""

    kind: Literal["put", "delete", "expire", "restart"]
    row: Row | None
    #: Where another watch goes on.
    place: str


@dataclass(frozen=True)
class Query:
    """Some rows: `Query("city = $1", ["Oslo"])`. `scan` allows reading all rows of a large table.

    `skip_invalid` leaves out rows that cannot be decoded, instead of failing. A watch reports them as deleted.
    """

    where: str = ""
    args: Sequence[object] = ()
    prefix: Key = b""
    scan: bool = False
    skip_invalid: bool = False

    def message(self, table: str) -> pb.Query:
        """The same for the generated code."""
        args, prefix = map(text, self.args), raw(self.prefix)
        return pb.Query(table=table, where=self.where, args=args, prefix=prefix, scan=self.scan, skip_invalid=self.skip_invalid)


ALL = Query()


def raw(key: Key) -> bytes:
    """A key as it is sent."""
    return key.encode() if isinstance(key, str) else key


def text(value: object) -> str:
    """A value as JSON."""
    plain = dict(value) if isinstance(value, Mapping) else value
    return json.dumps(plain, ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def row(told: pb.Row) -> Row:
    """A row of its message."""
    value = json.loads(told.json) if told.HasField("json") else told.data if told.HasField("data") else None
    try:
        expires = _EPOCH + timedelta(milliseconds=told.expires_ms) if told.expires_ms else None
    except OverflowError:
        expires = _LAST
    return Row(told.key, told.revision, value, expires)


def put(value: Value) -> pb.RowWrite:
    """The write of a whole value."""
    return pb.RowWrite(put_data=value) if isinstance(value, bytes) else pb.RowWrite(put_json=text(value))


def write(table: str, key: Key, change: pb.RowWrite, only_if: str | None = None, ttl: float | None = None) -> pb.RowWrite:
    """Gives a change its row, its condition and its end."""
    change.table, change.key = table, raw(key)
    if only_if == "absent":
        change.absent = True
    elif only_if == "present":
        change.present = True
    elif only_if is not None:
        change.revision = only_if
    if ttl is not None:
        change.ttl_ms = math.ceil(ttl * 1000)
    return change
