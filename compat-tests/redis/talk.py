"""Redis' protocol by hand: what is sent and answered is seen as it is, and no client library smooths it."""

import socket
from typing import Any


class Error(str):
    """An error, as the server words it."""


class Status(str):
    """A word of the protocol, such as OK."""


class Connection:
    """One connection; version 2 or 3 of the protocol."""

    def __init__(self, address: str, version: int = 2, database: str = "0"):
        host, port = address.rsplit(":", 1)
        self._socket = socket.create_connection((host, int(port)), timeout=60)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._input = self._socket.makefile("rb")
        if version == 3:
            self.ask([b"HELLO", b"3"])
        if database != "0":
            self.ask([b"SELECT", database.encode()])

    def ask(self, words: list[bytes]):
        """Sends one command and waits for its answer."""
        return self.ask_all([words])[0]

    def ask_all(self, commands: list[list[bytes]]) -> list:
        """Sends commands at once and waits for all answers."""
        self.send(b"".join(map(encode, commands)))
        return [self.answer() for _ in commands]

    def send(self, sent: bytes) -> None:
        """Sends bytes as they are."""
        self._socket.sendall(sent)

    def answer(self) -> Any:
        """The next answer, with its type."""
        line = self._input.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the server has closed the connection")
        kind, rest = line[:1], line[1:-2]
        match kind:
            case b"+":
                return Status(rest.decode())
            case b"-":
                return Error(rest.decode(errors="replace"))
            case b":":
                return int(rest)
            case b"$" | b"=":
                return None if rest == b"-1" else self._input.read(int(rest) + 2)[:-2]
            case b"_":
                return None
            case b",":
                return float(rest)
            case b"*" | b"~" | b">":
                if rest == b"-1":
                    return []
                answers = [self.answer() for _ in range(int(rest))]
                return sorted(answers) if kind == b"~" else answers
            case b"%":
                return {repr(self.answer()): self.answer() for _ in range(int(rest))}
            case _:
                raise ValueError(f"no answer begins like {line!r}")

    def close(self) -> None:
        """Ends it."""
        self._input.close()
        self._socket.close()

    def __enter__(self) -> "Connection":
        return self

    def __exit__(self, *_) -> None:
        self.close()


def encode(words: list[bytes]) -> bytes:
    """A command as clients send it."""
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
