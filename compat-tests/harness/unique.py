"""A unique index over several partitions: every way in wants the same value at once, and one gets it."""

import json
import os
import socket
import subprocess
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException
from pathlib import Path
from typing import Any, Callable
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from .brokers import PROFILES, Broker, Weir
from .cluster import Cluster

TABLE = "members"
PARTITIONS = 6
# Races between two faults.
ROUNDS = int(os.environ.get("WEIR_UNIQUE_ROUNDS", "3"))
SECONDS = 120


def _weir(broker: Broker, *words: str, given: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run([str(Weir.binary), *words, "-b", broker.bootstrap], input=given, capture_output=True, text=True,
                          timeout=SECONDS, check=False)


def _ask(broker: Broker, method: str, path: str, body: Any = None) -> tuple[int, Any]:
    data = None if body is None else json.dumps(body).encode()
    try:
        with urlopen(Request(f"http://{broker.bootstrap}{path}", data, method=method), timeout=SECONDS) as answer:
            return answer.status, json.loads(answer.read() or "null")
    except HTTPError as refusal:
        return refusal.code, json.load(refusal)


def _put(broker: Broker, key: str, row: Any) -> bool:
    return _ask(broker, "PUT", f"/kv/{TABLE}/{key}", row)[0] < 300


def _each(broker: Broker, key: str, row: Any) -> bool:
    status, answer = _ask(broker, "POST", f"/kv/{TABLE}", {"writes": [{"key": key, "put": row}]})
    return status == 200 and "revision" in answer["results"][0]


def _transaction(broker: Broker, key: str, row: Any) -> bool:
    writes = [{"topic": TABLE, "key": key, "put": row}, {"topic": "log", "key": key, "put": {}}]
    return _ask(broker, "POST", "/kv", {"writes": writes})[0] == 200


def _redis(broker: Broker, key: str, row: Any) -> bool:
    host, port = broker.bootstrap.split(":")
    with socket.create_connection((host, int(port)), SECONDS) as connection, connection.makefile("rb") as answers:
        for command in (["SELECT", TABLE], ["SET", key, json.dumps(row)]):
            words = "".join(f"${len(word)}\r\n{word}\r\n" for word in command)
            connection.sendall(f"*{len(command)}\r\n{words}".encode())
            if answers.readline() != b"+OK\r\n":
                return False
    return True


def _produce(broker: Broker, key: str, row: Any) -> bool:
    return _weir(broker, "produce", TABLE, "-K", "|", given=f"{key}|{json.dumps(row)}\n").returncode == 0


def _import(broker: Broker, key: str, row: Any) -> bool:
    file = broker.directory / f"{key}.jsonl"
    file.write_text(json.dumps(row | {"_key": key}) + "\n")
    return _weir(broker, "kv", "import", TABLE, str(file)).returncode == 0


WAYS = [_put, _each, _transaction, _redis, _produce, _import]


class Races:
    """A table, and who was told that his row has which value."""

    def __init__(self, brokers: list[Broker], partitions: int = PARTITIONS):
        self.brokers = brokers
        self.winners: dict[str, str] = {}
        self.rounds = 0
        settings = ["--config=cleanup.policy=compact", "--config=kv.enable=true"]
        made = _weir(brokers[0], "topic", "create", TABLE, f"--partitions={partitions}", *settings)
        assert made.returncode == 0, made.stderr

    def add_index(self) -> None:
        """Rows that share a value from before are named, and the index is added only without them."""
        broker, row = self.brokers[-1], {"email": "old"}
        assert _transaction(broker, "ana", row) and _put(broker, "eva", row)
        assert len({it["revision"].split(":")[0] for it in self._rows()}) == 2, "both lie in one partition"
        added = _weir(broker, "kv", "add-index", TABLE, "email:unique")
        assert added.returncode != 0 and "'ana'" in added.stderr and "'eva'" in added.stderr, added.stderr
        _ask(broker, "DELETE", f"/kv/{TABLE}/eva")
        added = _weir(broker, "kv", "add-index", TABLE, "email:unique")
        assert added.returncode == 0, added.stderr
        self.await_ready()
        assert _ask(broker, "PUT", f"/kv/{TABLE}/cy", row)[0] == 409
        moved = [{"topic": TABLE, "key": "eva", "put": row}, {"topic": TABLE, "key": "ana", "delete": True}]
        assert _ask(broker, "POST", "/kv", {"writes": moved})[0] == 200
        twice = [{"topic": TABLE, "key": key, "put": {"email": "new"}} for key in ("ana", "eva")]
        assert _ask(broker, "POST", "/kv", {"writes": twice})[0] == 409
        self.winners["old"] = "eva"
        grown = _weir(broker, "topic", "add-partitions", TABLE, "--add=1")
        assert grown.returncode != 0 and "table" in grown.stderr, grown.stderr

    def await_ready(self) -> None:
        """Waits until no rows were found to share a value."""
        end = time.monotonic() + SECONDS
        while (stats := _ask(self._running()[0], "GET", f"/kv/{TABLE}?stats")[1]).get("unique") != {"email": "ready"}:
            assert time.monotonic() < end, stats
            time.sleep(0.05)

    def race(self, fault: Callable[[], None] | None = None) -> None:
        """Each way in wants a new value at each node. One gets it; beside a fault none may be told so."""
        self.rounds += 1
        email = f"{self.rounds}@example.org"
        racers = [(way, broker) for way in WAYS for broker in self._running()]
        # The programs take longer to begin, so sometimes they race alone.
        racers = racers[-len(racers) // 3:] if self.rounds % 3 == 0 and not fault else racers

        def attempt(place: int) -> str | None:
            (way, broker), key = racers[place], f"{self.rounds}-{place}"
            try:
                return key if way(broker, key, {"email": email}) else None
            except (OSError, HTTPException):
                assert fault
                return None

        with ThreadPoolExecutor(len(racers)) as pool:
            attempts = pool.map(attempt, range(len(racers)))
            if fault:
                fault()
            told = [key for key in attempts if key]
        assert len(told) == 1 or fault and not told, f"{email} was given to {told}"
        self.winners |= {email: key for key in told}

    def check(self) -> str:
        """No two rows have the same, each winner has his, and no way in takes it from him."""
        self.await_ready()
        rows = [(row["value"]["email"], row["key"]) for row in self._rows()]
        assert max(Counter(email for email, _ in rows).values()) == 1, rows
        assert set(self.winners.items()) <= set(rows), (self.winners, rows)
        for place, way in enumerate(WAYS):
            assert not way(self._running()[0], f"late-{place}", {"email": "old"}), way.__name__
        return f"{self.rounds} races, {len(rows)} rows"

    def _running(self) -> list[Broker]:
        return [broker for broker in self.brokers if broker.process]

    def _rows(self) -> list[Any]:
        return list(_ask(self._running()[0], "GET", f"/kv/{TABLE}?limit=10000")[1]["rows"])


def on_one_node(directory: Path) -> str:
    """Races before and after a kill."""
    with Weir(directory, PROFILES["tools"]) as broker:
        races = Races([broker])
        races.add_index()
        for _ in range(ROUNDS):
            races.race()
        broker.kill()
        broker.start()
        races.race()
        return races.check()


def in_cluster(cluster: Cluster, partitions: int = PARTITIONS) -> str:
    """Races while each node leads some partitions, while one is killed, and without it."""
    races = Races(list(cluster.brokers.values()), partitions)
    races.add_index()
    for broker in races.brokers[:1 + ROUNDS // 10]:
        for _ in range(ROUNDS):
            races.race()
        races.race(broker.kill)
        races.race()
        races.check()
        broker.start()
    races.race()
    return races.check()
