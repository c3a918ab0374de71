"""Checks of the suite of tables: the past while the cleaner works, replicas without a leader, and watchers that are remembered."""

import base64
import json
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from . import brokers, java
from .cluster import Cluster
from .process import reserved_ports, run, start

SECONDS = 300
LAG = "min.compaction.lag.ms"
TABLE = ["--config=cleanup.policy=compact", "--config=kv.enable=true"]


def _ask(address: str, path: str, body: object = None, method: str | None = None, user: str = "") -> tuple[int, Any]:
    """The status of an answer, and what it says. A path that does not begin with a slash lies below /kv/."""
    path = path if path.startswith("/") else f"/kv/{path}"
    headers = {"Authorization": "Basic " + base64.b64encode(f"{user}:secret".encode()).decode()} if user else {}
    data = None if body is None else json.dumps(body).encode()
    try:
        with urlopen(Request(f"http://{address}{path}", data, headers, method=method), timeout=SECONDS) as answer:
            return answer.status, json.loads(answer.read() or "null")
    except HTTPError as refusal:
        return refusal.code, json.load(refusal)


def _good(address: str, path: str, body: object = None, method: str | None = None) -> Any:
    status, said = _ask(address, path, body, method)
    assert status < 300, f"{path}: {status} {said}"
    return said


def _refused(answer: tuple[int, Any], status: int, words: str) -> None:
    assert answer[0] == status and words in answer[1]["message"], f"not {status} with '{words}': {answer}"


def _weir(address: str, *arguments: str) -> str:
    """What a command prints."""
    done = subprocess.run([str(brokers.Weir.binary), *arguments, "-b", address], capture_output=True, text=True, timeout=SECONDS, check=False)
    assert done.returncode == 0, f"weir {' '.join(arguments)}: {done.stderr}"
    return done.stdout


def _await(what: str, look: Callable[[], bool]) -> None:
    end = time.monotonic() + SECONDS
    while not look():
        assert time.monotonic() < end, f"not so after {SECONDS} s: {what}"
        time.sleep(0.05)


def _write(address: str, table: str, keys: range, turn: int, size: int = 0) -> None:
    writes = [{"key": f"k{key:03}", "put": {"turn": turn, "text": "x" * size}} for key in keys]
    results = _good(address, table, {"writes": writes})["results"]
    assert all("revision" in result for result in results), results


def _moment() -> int:
    """A time between what was written and what will be."""
    now = time.time_ns() // 1_000_000
    _await("time passes", lambda: time.time_ns() // 1_000_000 > now)
    return now


def _turns(address: str, path: str) -> dict[str, int]:
    return {row["key"]: row["value"]["turn"] for row in _good(address, path)["rows"]}


def _watched(address: str, table: str, count: int, *more: str) -> list[str]:
    """The keys that the group `mailer` is told of next."""
    lines = _weir(address, "kv", "watch", table, "--group=mailer", f"-n{count}", *more).splitlines()
    return [json.loads(line.split("\t")[1]).get("key", "restart") for line in lines]


def past(directory: Path) -> str:
    """What the cleaner may have taken is refused, and what came under a longer lag is told as it was, also after a kill."""
    with brokers.Weir(directory, brokers.PROFILES["compaction"]) as broker:
        at = broker.bootstrap
        _weir(at, "topic", "create", "t", "-p1", *TABLE, "--config=segment.bytes=1048576", "--config=min.cleanable.dirty.ratio=0.01")
        _write(at, "t", range(100), 0, 6_000)
        lost = _moment()
        _refused(_ask(at, f"t/k000?as_of={lost}"), 400, f"set {LAG}")
        for turn in (1, 2, 3):
            _write(at, "t", range(100), turn, 6_000)
        _await("the log is compacted", lambda: _good(at, "t?stats")["bytes"] < 1_500_000)
        _weir(at, "config", "set", f"{LAG}=3600000", "--topic=t")
        _refused(_ask(at, f"t/k000?as_of={lost}"), 400, "was compacted")
        then, rows = _moment(), _turns(at, "t")
        for turn in (4, 5, 6):
            _write(at, "t", range(50, 150), turn, 6_000)
        _good(at, "t/k001", method="DELETE")
        for life in range(2):
            assert _turns(at, f"t?as_of={then}") == rows and len(rows) == 100
            assert _good(at, f"t/k001?as_of={then}")["turn"] == 3 and _ask(at, f"t/k149?as_of={then}")[0] == 404
            assert _good(at, "t", {"find": {"where": "turn = 3", "count": True}, "as_of": then}) == {"count": 100}
            if life == 0:
                broker.kill()
                broker.start()
        assert json.loads(_weir(at, "kv", "get", "t", "k060", f"--as-of={then}"))["turn"] == 3
        assert len(_weir(at, "kv", "scan", "t", "--as-of=0:399", "--prefix=k00").splitlines()) == 10
        for path, words in (("t?as_of=2001-01-01T00:00:00+01:00", "ms of history"), ("t?as_of=41", "invalid point in time"),
                            ("t?as_of=0:9&follower", "cannot be combined"), ("t?as_of=0:699&stats", "cannot be combined"),
                            ("t?watch&as_of=0:699", "unknown parameter"), ("t/k000?as_of=1:0", "use a time")):
            _refused(_ask(at, path), 400, words)
        _refused(_ask(at, "t", {"writes": [{"key": "a", "delete": True}], "as_of": then}), 400, "only to get and find")
        _refused(_ask(at, f"t?as_of={then}", {"get": ["k060"]}), 400, "in the body")
        for path in ("/sql", "/kv"):
            _refused(_ask(at, f"{path}?as_of={then}", {}), 400, "not supported by SQL")
    return f"{len(rows)} rows as they were"


def groups(directory: Path) -> str:
    """A group outlives a kill, Kafka's tool shows it, it can be moved, and its rules hold."""
    with reserved_ports(2) as ports, _WithRules(directory, ports) as broker:
        at, login = (f"127.0.0.1:{port}" for port in ports)
        _write(at, "t", range(5), 0)
        assert _watched(at, "t", 2, "--current") == ["k000", "k001"]
        broker.kill()
        broker.start()
        assert _watched(at, "t", 1) == ["k002"]
        [shown] = [line.split() for line in _described(at, directory).splitlines() if line.startswith("mailer")]
        assert shown[1:6] == ["t", "0", "3", "5", "2"], shown
        _weir(at, "group", "reset", "mailer", "--topic=t", "--to-offset=1", "--execute")
        assert _watched(at, "t", 4) == ["k001", "k002", "k003", "k004"]
        place = _good(at, "t", {"group": "mailer"})["confirmed"]
        _refused(_ask(at, "t", {"group": "mailer", "confirm": place.replace("-5-", "-5.5-")}), 400, "is not from table t")
        _refused(_ask(at, "t", {"group": "", "confirm": place}), 400, "a group name")

        subprocess.run([str(broker.binary), "user", "add", "ana", "-b", at], input=b"secret\n", capture_output=True, timeout=SECONDS, check=True)
        _weir(at, "acl", "allow", "ana", "read", "topic:t")
        assert _ask(login, "t?group=turn&follower", user="ana")[0] == 200
        for path, body in (("t?watch&group=mailer", None), ("t", {"group": "mailer"}), ("t", {"group": "mailer", "confirm": place})):
            _refused(_ask(login, path, body, user="ana"), 403, "the group 'mailer'")
        _weir(at, "acl", "allow", "ana", "read", "group:mailer")
        assert _ask(login, "t", {"group": "mailer", "confirm": place}, user="ana") == (200, {"confirmed": place})
        _refused(_ask(login, "u", {"group": "mailer"}, user="ana"), 403, "the topic 'u'")
        _weir(at, "group", "delete", "mailer", "--yes")
        assert _good(at, "t", {"group": "mailer"}) == {"confirmed": None}
    return "shown with a lag of 2, moved, and deleted"


class _WithRules(brokers.Weir):
    """At its first port everybody may do everything; at the second one logs in."""

    def __init__(self, directory: Path, ports: list[int]):
        super().__init__(directory, brokers.COMMON | {
            "listeners": f"PLAINTEXT://127.0.0.1:{ports[0]},SASL_PLAINTEXT://127.0.0.1:{ports[1]}",
            "sasl.enabled.mechanisms": "SCRAM-SHA-256",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS",
        })

    def command(self) -> list[str]:
        command = super().command()
        place = command.index("--listen")
        return command[:place] + command[place + 2:]


def _described(address: str, directory: Path) -> str:
    """What kafka-consumer-groups prints of the group `mailer`."""
    log = directory / "groups.log"
    main = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"
    run(java.kafka(main, "--bootstrap-server", address, "--group=mailer", "--describe"), log, "kafka-consumer-groups", SECONDS)
    return log.read_text()


def history(cluster: Cluster, partitions: int) -> str:
    """Each node reads the past, and a group resumes after the first node is killed."""
    first, second, *_, last = (broker.bootstrap for broker in cluster.brokers.values())
    for table in ("t", "unread"):
        _weir(first, "topic", "create", table, f"-p{partitions}", "-r3", *TABLE, f"--config={LAG}=3600000")
    _write(first, "t", range(20), 0)
    then, rows = _moment(), _turns(first, "t")
    told = _watched(first, "t", 8, "--current")
    _write(second, "t", range(20, 30), 1)
    for broker in cluster.brokers.values():
        assert _turns(broker.bootstrap, f"t?as_of={then}") == rows
    revision = _good(last, "t")["rows"][0]["revision"]
    _refused(_ask(last, f"t?as_of={revision}"), 400, "use a time")

    cluster.brokers[1].kill()
    told += _watched(last, "t", 22)
    assert sorted(told) == [f"k{key:03}" for key in range(30)], told
    return f"{len(told)} changes told once"


def replicas(directory: Path) -> str:
    """Each node tells the past, a group goes on when a node is gone, and the last node answers from its replica."""
    with Cluster("weir", directory) as cluster:
        resumed, last = history(cluster, 3), cluster.brokers[3].bootstrap
        _write(last, "t", range(30), 2)
        rows = _turns(last, "t")
        cluster.brokers[2].kill()
        # It reaches the last node's log at best.
        with start([str(brokers.Weir.binary), "kv", "put", "t", "k000", '{"turn":3}', "-b", last], cluster.directory / "put.log") as lost:
            _await("nobody leads", lambda: _has_no_leader(last))
            assert _turns(last, "t?follower") == rows and set(rows.values()) == {2}
            assert json.loads(_weir(last, "kv", "get", "t", "k000", "--follower"))["turn"] == 2
            assert _good(last, "t", {"get": ["k029"], "follower": True})["rows"][0]["value"]["turn"] == 2
            assert _good(last, "unread?follower&count") == {"count": 0} and _ask(last, "none?follower")[0] == 404
            lost.kill()
    return f"{resumed}, {len(rows)} rows read without a leader"


def _has_no_leader(address: str) -> bool:
    with urlopen(f"http://{address}/cluster", timeout=SECONDS) as answer:
        lacking = json.load(answer)["lacking"]
    return sum(it["topic"] in ("t", "unread") and it["leader"] is None for it in lacking) == 6
