"""`weir` as its users call it. What a table has is asked of the table itself, over HTTP, and never of an export."""

import json
import os
import subprocess
import time
from collections.abc import Callable
from typing import Any

BINARY = ""
SECONDS = int(os.environ.get("WEIR_COMPAT_PATIENCE", "300"))

# It says what it has seen, or raises.
Check = Callable[[], str]


def call(*words: str, given: bytes | str = b"", status: int = 0) -> subprocess.CompletedProcess[bytes]:
    """Runs a command, which has to end with this status."""
    done = subprocess.run([BINARY, *words], input=given.encode() if isinstance(given, str) else given, capture_output=True,
                          timeout=SECONDS)
    assert done.returncode == status, f"{words} ended with {done.returncode}: {done.stderr!r}"
    return done


def said(*words: str, given: bytes | str = b"", status: int = 0) -> str:
    """What it tells its user."""
    return call(*words, given=given, status=status).stderr.decode()


def start(*words: str) -> subprocess.Popen[bytes]:
    """Starts a command."""
    return subprocess.Popen([BINARY, *words], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE)


def has(text: str, *parts: str) -> None:
    """All these stand in a text."""
    for part in parts:
        assert part in text, f"{part!r} is not in {text!r}"


def same(found: object, expected: object) -> None:
    """The two are equal."""
    assert found == expected, f"{found!r} is not {expected!r}"


def until(what: str, look: Callable[[], object], pause: float = 0.05) -> None:
    """Waits until something is so."""
    end = time.monotonic() + SECONDS
    while not look():
        assert time.monotonic() < end, f"not so after {SECONDS} s: {what}"
        time.sleep(pause)


def make(table: str, *settings: str, partitions: int = 1) -> None:
    """Makes a table."""
    configs = [f"--config={setting}" for setting in ("cleanup.policy=compact", "kv.enable=true", *settings)]
    call("topic", "create", table, f"--partitions={partitions}", *configs)


def produce(table: str, rows: dict[str, Any], *options: str) -> None:
    """Writes rows as a producer does; `None` deletes one."""
    lines = (f"{key}\t{'' if value is None else json.dumps(value)}\n" for key, value in rows.items())
    call("produce", table, "-K", "\t", "--null", *options, given="".join(lines))


def entries(table: str) -> dict[str, tuple[Any, int | None]]:
    """The value and the end of each row. A key that is no text stands as base64."""
    lines = call("kv", "scan", table, "--scan", "--output", "json").stdout.splitlines()
    return {row.get("keyBytes", row["key"]): (row["value"], row.get("expires")) for row in map(json.loads, lines)}


def rows(table: str) -> dict[str, Any]:
    """The value of each row."""
    return {key: value for key, (value, _) in entries(table).items()}


def setting(table: str, name: str) -> str:
    """A setting of a table."""
    return call("config", "get", name, "--topic", table).stdout.decode().strip()
