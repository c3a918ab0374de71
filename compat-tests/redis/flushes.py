"""FLUSHDB and FLUSHALL on large and partitioned tables, beside writers, and beside tables that they must not touch."""

import os
import subprocess
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from threading import Event
from typing import Any

from common.checks import equal, true
from harness.brokers import Weir
from talk import Connection

KEYS = int(os.environ.get("WEIR_REDIS_FLUSHED_KEYS", "12000"))
TABLE = ["--config", "cleanup.policy=compact", "--config", "kv.enable=true", "--config", "kv.value=bytes"]


def _ask(connection: Connection, *commands: str) -> list[Any]:
    return connection.ask_all([command.encode().split() for command in commands])


def _overwrite(address: str, database: str, stop: Event) -> None:
    with Connection(address, database=database) as writer:
        while not stop.is_set():
            equal(["OK"] * 20, _ask(writer, *["SET hot v"] * 20), "writes during the flush")


def run(nodes: Sequence[str]) -> str:
    """Needs brokers of its own."""
    for arguments in (["redis-2", "--partitions", "6", *TABLE], ["redis-3"]):
        subprocess.run([Weir.binary, "-b", nodes[0], "topic", "create", *arguments], check=True, capture_output=True, timeout=120)
    with Connection(nodes[0], database="users") as users, Connection(nodes[0]) as zero:
        equal(["OK", "OK"], _ask(users, "SET k v") + _ask(zero, "SET k v"), "writes")
        for place, database in enumerate(["1", "2"]):
            _flush(nodes[place % len(nodes)], nodes[-1], database)
        equal(["ERR FLUSHDB empties only numbered databases, not the table 'users'"], _ask(users, "FLUSHDB"), "a named table")
        equal([b"v"], _ask(zero, "GET k"), "another database")
        replies = _ask(zero, "MULTI", "FLUSHALL", "EXEC", "EVAL return(redis.call('flushdb')) 0", "DBSIZE")
        true("not allowed" in replies[1] and "not allowed" in replies[3] and replies[4] == 1, f"{replies}")
        equal(["OK", b"v"], _ask(users, "FLUSHALL", "GET k"), "a named table after FLUSHALL")
        equal([0, "OK", 0, "OK", 0], _ask(zero, "DBSIZE", "SELECT 1", "DBSIZE", "SELECT 2", "DBSIZE"), "sizes after FLUSHALL")
    return f"{KEYS} keys, in one partition and in six"


def _flush(address: str, other: str, database: str) -> None:
    with Connection(address, database=database) as client, Connection(other, database=database) as watcher, ThreadPoolExecutor(1) as pool:
        for start in range(0, KEYS, 1_000):
            equal(["OK"], _ask(client, "MSET " + " ".join(f"k\0{number} v" for number in range(start, start + 1_000))), "writes")
        if database == "1":
            equal([500, "OK"], _ask(client, "RPUSH list" + " v" * 500, "XGROUP CREATE stream g 0 MKSTREAM"), "collections")
        _ask(watcher, "WATCH k\x007")
        stop = Event()
        writing = pool.submit(_overwrite, other, database, stop)
        try:
            equal(["OK", "OK", None, 0, "OK"], _ask(client, "SET k v", "FLUSHDB", "GET k", "LLEN list" if database == "1" else "EXISTS k",
                                                    "SET new v"), "the flush")
        finally:
            stop.set()
        writing.result()
        equal([], _ask(watcher, "MULTI", "PING", "EXEC")[-1], "a transaction that watched a flushed key")
        equal([b"new"], [key for key in _ask(watcher, "KEYS *")[0] if key != b"hot"], "keys")
