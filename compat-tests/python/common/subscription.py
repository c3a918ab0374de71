"""A subscription to clients' own metrics (KIP-714), made and deleted with requests that few clients have."""

import struct

from .checks import equal
from .raw import ask, text

API_VERSIONS = 18
INCREMENTAL_ALTER_CONFIGS = 44
GET_TELEMETRY_SUBSCRIPTIONS = 71

CLIENT_METRICS = 16
SET, DELETE = 0, 1


def are_metrics_taken(bootstrap: str) -> bool:
    """Whether the broker tells a client that connects now that it takes metrics."""
    answer = ask(bootstrap, API_VERSIONS, b"")
    code, count = struct.unpack_from(">hi", answer)
    equal(0, code, "error of ApiVersions")
    return GET_TELEMETRY_SUBSCRIPTIONS in [struct.unpack_from(">h", answer, 6 + 6 * index)[0] for index in range(count)]


def change(bootstrap: str, name: str, settings: dict[str, str | None]) -> None:
    """Sets the subscription's settings; without any that has a value it is gone."""
    entries = b"".join(text(key) + struct.pack(">b", DELETE if value is None else SET) + text(value)
                       for key, value in settings.items())
    resource = struct.pack(">b", CLIENT_METRICS) + text(name) + struct.pack(">i", len(settings)) + entries
    answer = ask(bootstrap, INCREMENTAL_ALTER_CONFIGS, struct.pack(">i", 1) + resource + b"\0")
    _, count, code = struct.unpack_from(">iih", answer)
    equal((1, 0), (count, code), "answers and error of IncrementalAlterConfigs")
