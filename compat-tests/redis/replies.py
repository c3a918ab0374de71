"""Replies with their exact RESP types, and what of them has to be equal in Redis and Weir."""

from typing import Any, NamedTuple

from grammar import Command
from talk import Connection

UNORDERED = (b"KEYS", b"SMEMBERS", b"SUNION", b"SINTER", b"SDIFF", b"HKEYS", b"HVALS")
RANDOM = (b"SPOP", b"SRANDMEMBER", b"HRANDFIELD", b"ZRANDMEMBER", b"RANDOMKEY")
TIMES = (b"TTL", b"PTTL", b"EXPIRETIME", b"PEXPIRETIME")
# Fields of XINFO that depend on the clock or on Redis' memory layout.
UNSTABLE = (b"idle", b"seen-time", b"radix-tree-keys", b"radix-tree-nodes")


class Reply(NamedTuple):
    """The type's character, and bytes, a list of replies, or None."""

    kind: str
    value: Any

    def __repr__(self) -> str:
        return self.kind + (repr(self.value[:120])[1:] if isinstance(self.value, bytes) else repr(self.value))


class TypedConnection(Connection):
    """Tells a null array from an empty one, and a set from an array."""

    def answer(self) -> Reply:
        """The next reply."""
        line = self._input.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the server has closed the connection")
        kind, rest = chr(line[0]), line[1:-2]
        if kind not in "$=*~>%":
            return Reply(kind, rest)
        if rest == b"-1":
            return Reply(kind, None)
        if kind in "$=":
            return Reply(kind, self._input.read(int(rest) + 2)[:-2])
        return Reply(kind, [self.answer() for _ in range(int(rest) * (2 if kind == "%" else 1))])


def agree(command: Command, expected: Reply, found: Reply) -> bool:
    """Whether Weir's reply is one that Redis could have given."""
    if command[0] in TIMES and expected.kind == found.kind == ":" and int(expected.value) > 0:
        return abs(int(expected.value) - int(found.value)) < (60_000 if command[0].startswith(b"P") else 60)
    return _stable(command, expected) == _stable(command, found)


def _stable(command: Command, reply: Reply) -> Any:
    name, (kind, value) = command[0], reply
    if name in RANDOM and kind != "-":
        return _shape(reply)
    if not isinstance(value, list):
        return reply
    if name in UNORDERED:
        return kind, sorted(value)
    if name == b"HGETALL":
        return kind, sorted(zip(value[::2], value[1::2]))
    if name.endswith(b"SCAN"):
        items = value[1].value
        return value[0], sorted(zip(items[::2], items[1::2]) if name in (b"HSCAN", b"ZSCAN") else items)
    if name == b"XPENDING" and len(command) > 3:
        return kind, [(*entry.value[:2], int(entry.value[2].value) // 500_000, entry.value[3]) for entry in value]
    if name == b"XINFO":
        return _without_times(reply)
    return reply


def _shape(reply: Reply) -> Any:
    return reply.kind, [_shape(item) for item in reply.value] if isinstance(reply.value, list) else reply.value is None


def _without_times(reply: Reply) -> Any:
    if not isinstance(reply.value, list):
        return "time" if reply.kind == ":" and 10**12 < int(reply.value) < 10**13 else reply
    names = [None, *(item.value for item in reply.value)]
    return reply.kind, [item.kind if name in UNSTABLE else _without_times(item) for name, item in zip(names, reply.value)]
