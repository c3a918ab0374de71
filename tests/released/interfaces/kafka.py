"""The few Kafka requests that no command sends."""

import socket
import struct

from harness import TIMEOUT_SECONDS

API_VERSIONS, GET_TELEMETRY_SUBSCRIPTIONS, PUSH_TELEMETRY = 18, 71, 72
NO_TAGS = b"\0"


def api_versions(address: str) -> list[tuple[int, ...]]:
    """The key, the lowest version and the highest version of each API."""
    return list(struct.iter_unpack(">hhh", _call(address, API_VERSIONS, b"")[6:]))


def push_telemetry(address: str) -> None:
    """Pushes one gauge and one counter in OTLP's encoding (KIP-714)."""
    response = _call(address, GET_TELEMETRY_SUBSCRIPTIONS, NO_TAGS + bytes(16) + NO_TAGS)
    instance_and_subscription = response[7:27]
    point = _field(1, b"\x21" + struct.pack("<d", 1))
    cumulative_and_monotonic = b"\x10\x02\x18\x01"
    gauge = _field(1, b"gauge") + _field(5, point)
    counter = _field(1, b"counter") + _field(7, point + cumulative_and_monotonic)
    metrics = _field(1, _field(2, _field(2, gauge) + _field(2, counter)))
    terminating, compression = 0, 0
    body = instance_and_subscription + bytes([terminating, compression, len(metrics) + 1]) + metrics
    (error,) = struct.unpack_from(">h", _call(address, PUSH_TELEMETRY, NO_TAGS + body + NO_TAGS), 5)
    assert error == 0, f"PushTelemetry failed with error code {error}"


def _field(number: int, content: bytes) -> bytes:
    """A length-delimited Protobuf field of fewer than 128 bytes."""
    return bytes([number << 3 | 2, len(content)]) + content


def _call(address: str, key: int, body: bytes) -> bytes:
    """Sends version 0 of a request, and returns what follows the correlation id in the response."""
    host, port = address.split(":")
    frame = struct.pack(">hhih4s", key, 0, 1, 4, b"test") + body
    with socket.create_connection((host, int(port)), TIMEOUT_SECONDS) as connection, connection.makefile("rb") as stream:
        connection.sendall(struct.pack(">i", len(frame)) + frame)
        return stream.read(int.from_bytes(stream.read(4)))[4:]
