"""Repeats that count once, and rows that end by `kv.ttl.ms`: on one broker and on three, with lost answers and kills.

`WEIR_REPEAT_KILLS` makes it larger, `WEIR_SEED` plays the choices of a run again.
"""

import json
import os
import random
import subprocess
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

from .brokers import COMMON, Broker, Weir
from .cluster import Cluster

KILLS = int(os.environ.get("WEIR_REPEAT_KILLS", "2"))
SEED = int(os.environ.get("WEIR_SEED", random.randrange(1 << 32)))
CLIENTS = 4
# Between two kills each client has so many requests answered.
BETWEEN = 6
SECONDS = 120

# A status and a body.
Answer = tuple[int, Any]


class Nodes:
    """Brokers of which any is asked."""

    def __init__(self, brokers: list[Broker], partitions: int = 3):
        self.brokers = brokers
        self.partitions = partitions

    def weir(self, *arguments: str, given: str = "") -> str:
        """What a command prints."""
        address = ",".join(broker.bootstrap for broker in self.brokers if broker.process)
        done = subprocess.run([str(Weir.binary), *arguments, "-b", address], input=given, text=True, capture_output=True,
                              timeout=SECONDS, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def table(self, name: str, *settings: str) -> None:
        """Creates a table with up to three replicas."""
        configs = [f"--config={setting}" for setting in ("cleanup.policy=compact", "kv.enable=true", *settings)]
        replicas = min(len(self.brokers), 3)
        self.weir("topic", "create", name, f"--partitions={self.partitions}", f"--replication-factor={replicas}", *configs)

    def send(self, node: int, request: str, body: Any, headers: dict[str, str], *, loses: bool = False) -> Answer:
        """One try. The status is 0 where the answer is lost."""
        connection = HTTPConnection(self.brokers[node % len(self.brokers)].bootstrap, timeout=SECONDS)
        try:
            method, path = request.split()
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            if loses:
                return 0, None
            answer = connection.getresponse()
            return answer.status, json.loads(answer.read() or "null")
        except (OSError, HTTPException):
            return 0, None
        finally:
            connection.close()

    def ask(self, request: str, body: Any = None, headers: dict[str, str] | None = None, node: int = 0) -> Answer:
        """Tries at one node after the other, until one says what has become of it."""
        end = time.monotonic() + SECONDS
        while True:
            status, told = self.send(node, request, body, headers or {})
            if status not in (0, 503, 504) and '"error": "unavailable"' not in json.dumps(told):
                return status, told
            assert time.monotonic() < end, f"{request} is answered {status} {told}"
            node += 1
            time.sleep(0.02)

    def restart(self, node: int) -> None:
        """Kills one, and starts it again."""
        self.brokers[node].kill()
        self.brokers[node].start()


def _await(what: str, look: Callable[[], bool]) -> None:
    end = time.monotonic() + SECONDS
    while not look():
        assert time.monotonic() < end, f"not so after {SECONDS} s: {what}"
        time.sleep(0.05)


def _answers(nodes: Nodes) -> Callable[[], None]:
    """Makes each kind of write. Gives the check that their repeats get the same answers, and write nothing."""
    nodes.table("once")
    nodes.table("once-counts", "kv.value=bytes")
    rows = [{"key": "x", "delete": True}, {"key": "x", "add": 2}, {"key": "y", "add": 5}, {"key": "x", "add": 3}]
    together = [{"topic": "once-counts", "key": "y", "add": 1}, {"topic": "once", "key": "none", "delete": True},
                {"topic": "once", "key": "b", "put": {"n": 1}, "only_if": "absent"}]
    requests: list[tuple[str, Any, dict[str, str]]] = [
        ("PUT /kv/once/a", {"n": 1}, {"If-None-Match": "*"}), ("PATCH /kv/once/a", {"n": 2}, {}), ("DELETE /kv/once/a", None, {}),
        ("PUT /kv/once/a?ttl=3600", {"n": 3}, {}), ("POST /kv/once-counts", {"writes": rows}, {}), ("POST /kv", {"writes": together}, {}),
        ("POST /kv", {"writes": [{"topic": "once-counts", "key": "x", "add": 10}]}, {}),
    ]

    def ask_all(node: int) -> list[Answer]:
        return [nodes.ask(request, body, headers | {"Idempotency-Key": f"request-{number}"}, node)
                for number, (request, body, headers) in enumerate(requests)]

    first = ask_all(0)
    assert [status for status, _ in first] == [200, 200, 204, 200, 200, 200, 200], first
    for headers, said in [({"Idempotency-Key": "request-0"}, "a different write"), ({"Idempotency-Key": "x" * 256}, "255"),
                          ({"Idempotency-Key": "k", "Weir-Sequence": "0"}, "at least 1"), ({"Weir-Sequence": "1"}, "Idempotency-Key")]:
        status, told = nodes.ask("PUT /kv/once/a", {"n": 9}, headers)
        assert status == 400 and said in told["message"], (headers, status, told)
    twice = [{"key": "b", "put": {}, "only_if": "absent"}, {"key": "b", "put": {"n": 2}}]
    _, told = nodes.ask("POST /kv/once", {"writes": twice}, {"Idempotency-Key": "twice"})
    assert [result.get("error") for result in told["results"]] == ["exists", None], told

    def check() -> None:
        for node in range(len(nodes.brokers)):
            again = ask_all(node)
            assert again == first, f"at first {first}, then {again}"
        found = [nodes.ask(f"GET /kv/{row}")[1] for row in ("once/a", "once-counts/x", "once-counts/y")]
        assert found == [{"n": 3}, 15, 6], found

    return check


def _count(nodes: Nodes, client: int, counts: list[int], over: threading.Event) -> int:
    """Adds to counters until it is over, alone and in transactions. Answers how many answers it has thrown away."""
    chance, lost = random.Random(f"{SEED} {client}"), 0
    while not over.is_set():
        number, key = counts[client] + 1, f"client-{client}"
        headers = {"Idempotency-Key": key, "Weir-Sequence": str(number)} if client % 2 else {"Idempotency-Key": f"{key}-{number}"}
        writes = [{"topic": topic, "key": key, "add": 1} for topic in ("counted", "counted-too")]
        each: list[tuple[str, Any]] = [(f"POST /kv/{write['topic']}", {"writes": [{"key": key, "add": 1}]}) for write in writes]
        together: list[tuple[str, Any]] = [("POST /kv", {"writes": writes})]
        for request, body in chance.choice([each, together]):
            while chance.random() < 0.4:
                nodes.send(chance.randrange(3), request, body, headers, loses=True)
                lost += 1
            status, told = nodes.ask(request, body, headers, chance.randrange(3))
            sums = [result.get("value") for result in told.get("results", [])]
            assert status == 200 and sums in ([], [number]), f"seed {SEED}: request {number} of {key} is answered {status} {told}"
        counts[client] = number
    return lost


def _kills(nodes: Nodes) -> str:
    """Each addition counts once, while answers are lost and brokers are killed."""
    for topic in ("counted", "counted-too"):
        nodes.table(topic, "kv.value=bytes")
    counts, over, first = [0] * CLIENTS, threading.Event(), random.Random(SEED).randrange(3)
    with ThreadPoolExecutor(CLIENTS) as threads:
        clients = [threads.submit(_count, nodes, client, counts, over) for client in range(CLIENTS)]

        def go_on() -> None:
            before = list(counts)
            _await(f"all go on, with seed {SEED}",
                   lambda: any(it.done() for it in clients) or all(now >= then + BETWEEN for now, then in zip(counts, before)))

        try:
            for kill in range(KILLS):
                go_on()
                nodes.restart((first + kill) % len(nodes.brokers))
            go_on()
        finally:
            over.set()
        lost = sum(client.result() for client in clients)
    for topic in ("counted", "counted-too"):
        found = [nodes.ask(f"GET /kv/{topic}/client-{client}")[1] for client in range(CLIENTS)]
        assert found == counts, f"seed {SEED}: {counts} were answered, and {topic} has {found}"
    return f"seed {SEED}: {sum(counts)} additions to two tables, {lost} answers lost, {KILLS} kills"


def _ttl(nodes: Nodes) -> Callable[[], None]:
    """Has rows end by the setting. Gives the check that the same ones are there at every node."""
    nodes.table("only-produced", "kv.ttl.ms=1")
    nodes.weir("produce", "only-produced", "-K", ":", given="a:{}\n")
    _await("a table that nobody asks deletes its row", lambda: nodes.weir("consume", "only-produced", "-e", "-f", "%k\\n") == "a\na\n")

    def keys(node: int) -> list[str]:
        return [row["key"] for row in nodes.ask("GET /kv/ending", node=node)[1]["rows"]]

    nodes.table("ending")
    nodes.weir("produce", "ending", "-K", ":", given="produced:{}\n")
    for request in ("PUT /kv/ending/put", "PUT /kv/ending/own?ttl=86400"):
        assert nodes.ask(request, {})[0] == 200
    nodes.weir("config", "set", "kv.ttl.ms=1", "--topic", "ending", "--yes")
    _await("rows from before the setting are deleted", lambda: len(nodes.weir("consume", "ending", "-e", "-f", "%k\\n").split()) == 5)
    assert nodes.ask("POST /kv/ending", {"settings": {"kv.ttl.ms": "86400000"}})[0] == 200
    assert nodes.ask("PUT /kv/ending/young", {})[0] == 200

    def check() -> None:
        found = [keys(node) for node in range(len(nodes.brokers))]
        assert all(each == ["own", "young"] for each in found), found

    return check


def _all(nodes: Nodes) -> str:
    checks = [_answers(nodes), _ttl(nodes)]
    for check in checks:
        check()
    told = _kills(nodes)
    for check in checks:
        check()
    return told


def alone(directory: Path) -> str:
    """On one broker."""
    with Weir(directory, COMMON) as broker:
        return _all(Nodes([broker]))


def in_cluster(cluster: Cluster, partitions: int = 3) -> str:
    """In a cluster."""
    return _all(Nodes(list(cluster.brokers.values()), partitions))
