"""Single requests to one broker, where a client lacks the request or would choose the broker itself."""

import socket
import struct

from .checks import PATIENCE_SECONDS, true

METADATA = 3


def partitions_known(address: str, topic: str) -> int:
    """How many partitions of the topic this broker lists."""
    answer = ask(address, METADATA, struct.pack(">i", 1) + text(topic))
    # Their count stands behind the topic's name.
    return struct.unpack_from(">i", answer.partition(text(topic))[2])[0]


def ask(address: str, key: int, body: bytes) -> bytes:
    """Sends a request of version 0; returns the answer without its header."""
    host, port = address.rsplit(":", 1)
    request = struct.pack(">hhi", key, 0, 7) + text("raw") + body
    with socket.create_connection((host, int(port)), timeout=PATIENCE_SECONDS) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        answer = connection.makefile("rb")
        if not (head := answer.read(8)):
            raise ConnectionResetError(f"{address} closed the connection")
        size, correlation = struct.unpack(">ii", head)
        true(correlation == 7, f"the answer is to request {correlation}")
        return answer.read(size - 4)


def text(value: str | None) -> bytes:
    """A string as requests have it."""
    if value is None:
        return b"\xff\xff"
    return struct.pack(">h", len(value.encode())) + value.encode()
