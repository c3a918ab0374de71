"""The suite of backups: what `weir backup` takes of brokers that run is served again after `weir restore`."""

import json
import os
import stat
import struct
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from threading import Event
from typing import Any
from urllib.parse import urlencode
from urllib.request import urlopen

from . import install, moto, paths
from .brokers import CLIENTS, Broker, Weir
from .cluster import Cluster
from .process import start, stop
from .suite import Run, Suite
from .tables import Program

SECONDS = 120
# Backups that are taken of a cluster under load.
BACKUPS = max(3, int(os.environ.get("WEIR_BACKUPS", "3")))
SETTINGS = CLIENTS | {"log.cleaner.backoff.ms": "50"}
REPLICATED = SETTINGS | {"offsets.topic.replication.factor": "3", "transaction.state.log.replication.factor": "3"}
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
TABLE = ["--config=cleanup.policy=compact", "--config=kv.enable=true"]
ACCOUNTS = 6
LONGEST_NAME = "n" * 249
# More than any run commits, so that the group's offset is never beyond the end.
INPUT = 20_000


class Tool:
    """The command line, for one cluster."""

    def __init__(self, bootstrap: str = "", variables: dict[str, str] | None = None):
        self.bootstrap = bootstrap
        others = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "WEIR_"))}
        self.variables = others | {"WEIR_BOOTSTRAP": bootstrap} | (variables or {})

    def run(self, *words: object, lines: str = "", status: int = 0) -> str:
        """What it prints; where it is to fail, its errors too."""
        done = subprocess.run([str(Weir.binary), *map(str, words)], input=lines, text=True, capture_output=True,
                              env=self.variables, timeout=SECONDS, check=False)
        assert done.returncode == status, f"{words} ended with {done.returncode}: {done.stdout} {done.stderr}"
        return done.stdout + (done.stderr if status else "")

    def json(self, *words: object) -> Any:
        """What it tells programs."""
        return json.loads(self.run(*words, "--output=json"))

    def values(self, topic: str) -> list[str]:
        """The values of a topic's records."""
        return self.run("consume", topic, "-e", "-f", "%s\\n").splitlines()

    def client(self, command: str, *words: object) -> list[str]:
        """The command line of confluent-kafka."""
        return [str(paths.VENV / "bin" / "python"), "-B", str(paths.SOURCES / "backup" / "client.py"), command,
                self.bootstrap, *map(str, words)]

    def ask(self, command: str, *words: object) -> Any:
        """What that client prints."""
        done = subprocess.run(self.client(command, *words), text=True, capture_output=True, timeout=2 * SECONDS, check=False)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout) if command == "read" else done.stdout

    def http(self, path: str, body: object = None) -> Any:
        """An answer of the first broker's door for tables."""
        data = None if body is None else json.dumps(body).encode()
        with urlopen(f"http://{self.bootstrap.split(',')[0]}/kv{path}", data, SECONDS) as answer:
            return json.load(answer)

    def rows(self, table: str) -> dict[str, Any]:
        """The rows of a small table."""
        return {row["key"]: row["value"] for row in self.http(f"/{table}")["rows"]}


def wait_until(what: str, look: Callable[[], object]) -> None:
    end = time.monotonic() + SECONDS
    while not look():
        assert time.monotonic() < end, f"not so after {SECONDS} s: {what}"
        time.sleep(0.002)


@contextmanager
def _restored(directory: Path, variables: dict[str, str], *words: object) -> Iterator[Tool]:
    """A broker on what is restored."""
    Tool("", variables).run("restore", *words, "--data-dir", directory / "data")
    with Weir(directory, SETTINGS) as broker:
        yield Tool(broker.bootstrap)


def _numbers(first: int, end: int) -> str:
    return "".join(f"{number}\n" for number in range(first, end))


def _everything(weir: Tool) -> dict[str, Any]:
    """All that has to come back of the broker of `_node`."""
    in_oslo = urlencode({"where": "city = 'Oslo'"})
    assert "looks up city" in weir.http(f"/users?{in_oslo}&explain=")["explain"], "the index does not serve"
    topics = weir.json("topic", "describe", "orders", "users", "empty")
    return {
        "read": weir.ask("read", "billing", "orders", "users"),
        "topics": [(topic["id"], len(topic["partitions"])) for topic in topics],
        "settings": [weir.json("config", "list", *of) for of in (["--topic=orders"], ["--topic=users"], ["--group=billing"])],
        "of all brokers": weir.json("config", "list", "--all-brokers"),
        "in Oslo": weir.http(f"/users?{in_oslo}")["rows"],
        "rules": weir.json("acl", "list"),
        "quotas": weir.json("quota", "list"),
    }


def _node(directory: Path) -> str:
    """Everything of one broker comes back, of two backups in a folder, encrypted; a producer that has outlived it goes on."""
    place, key = directory / "backups", directory / "key"
    settings = SETTINGS | AUTHORIZER | {"super.users": "User:ANONYMOUS"}
    with Weir(directory / "old", settings) as old:
        weir = Tool(old.bootstrap)
        weir.run("topic", "create", "orders", "--partitions=3", "--config=retention.ms=-1")
        weir.run("topic", "create", "users", "--partitions=2", *TABLE, "--config=kv.indexes=city",
                 "--config=min.compaction.lag.ms=86400000")
        for topic in ("empty", "echo"):
            weir.run("topic", "create", topic)
        weir.run("acl", "allow", "shop", "write", "topic:orders*")
        weir.run("quota", "set", "producer_byte_rate=10MB", "--user=shop")
        weir.run("user", "add", "shop", lines="a password\n")
        weir.run("config", "set", "log.retention.ms=864000000", "--all-brokers")
        weir.run("config", "set", "consumer.session.timeout.ms=50000", "--group=billing")
        weir.ask("fill", "orders", 0)
        weir.http("", {"writes": [{"topic": "users", "key": f"u{n}", "put": {"city": ["Oslo", "Rome"][n % 2]}} for n in range(8)]})
        first = weir.json("backup", place)
        weir.ask("fill", "orders", 300)
        weir.ask("forget", "orders", 27)
        weir.run("kv", "del", "users", "u2")
        weir.run("group", "reset", "billing", "--topic=orders", "--to-offset=150", "--execute")
        with Program(weir.client("echo", "echo"), directory / "echo.txt") as producer:
            producer.tell("before\n")
            producer.lines(1)
            second = weir.json("backup", place)
            assert second["bytes"] - second["new_bytes"] == first["bytes"], f"{first} and then {second}"
            producer.tell("lost\n")
            producer.lines(2)
            expected = _everything(weir)
            old.stop()

            key.write_text("00112233" * 8)
            key.chmod(0o600)
            new = Weir(directory / "new", settings | {"weir.encryption.key.file": str(key)})
            restored = weir.json("restore", place, "--data-dir", new.data, "--key-file", key)
            assert "shop" in restored["notes"][0] and restored["notes"] == second["notes"], restored
            assert "not empty" in weir.run("restore", place, "--data-dir", new.data, status=1)
            weir.run("log", "verify", new.data, "--key-file", key)
            new.listens = old.listens
            with new:
                for what, found in _everything(weir).items():
                    assert found == expected[what], f"{what}: {expected[what]} came back as {found}"
                producer.tell("after\n")
                assert producer.lines(3) == ["0", "1", "1"], producer.lines(3)
                weir.ask("fill", "orders", 600)
                assert len(weir.values("orders")) == 900 - 27, "new producers have lost records"
                assert "a separate location for each cluster" in weir.run("backup", place, status=1)
    assert not [path for path in place.rglob("*") if stat.S_IMODE(path.stat().st_mode) & 0o077], "others can read the backup"
    return f"{len(expected['read']['records'])} records, {first['bytes']} + {second['new_bytes']} bytes"


def _moment(directory: Path, s3: dict[str, str]) -> str:
    """A moment before a table was overwritten and compacted, and before a topic was deleted and made anew."""
    place = "s3://backups/moment"
    with Weir(directory / "old", SETTINGS) as old:
        weir = Tool(old.bootstrap, s3)
        eager = ["segment.ms=1", "min.cleanable.dirty.ratio=0", "delete.retention.ms=0"]
        weir.run("topic", "create", "prices", *TABLE, *(f"--config={setting}" for setting in eager))
        for topic in ("events", "remade"):
            weir.run("topic", "create", topic)
            weir.run("produce", topic, lines=_numbers(0, 3))
        for key in ("tea", "rice"):
            weir.run("kv", "put", "prices", key, '{"price":1}')
        weir.run("backup", place)
        weir.run("produce", "events", lines=_numbers(3, 5))
        weir.run("kv", "put", "prices", "salt", '{"price":1}')
        moment = time.time_ns() // 1_000_000 + 1
        wait_until("the clock goes on", lambda: time.time_ns() // 1_000_000 > moment)
        weir.run("produce", "events", lines=_numbers(5, 7))
        weir.run("group", "reset", "late", "--topic=events", "--to-latest", "--execute")
        weir.run("topic", "delete", "remade", "--yes")
        weir.run("topic", "create", "remade")
        weir.run("produce", "remade", lines="new\n")
        weir.run("kv", "put", "prices", "oil", '{"price":2}')
        weir.run("kv", "put", "prices", "tea", '{"price":0}')
        weir.run("kv", "del", "prices", "rice")
        lossy = time.time_ns() // 1_000_000 + 1

        def is_compacted() -> bool:
            weir.run("kv", "put", "prices", "tea", '{"price":0}')
            return "rice" not in weir.run("consume", "prices", "-e", "-f", "%k ")

        wait_until("the tombstone is gone", is_compacted)
        weir.run("backup", place)
    with _restored(directory / "then", s3, place, "--until", moment) as then:
        assert then.rows("prices") == {key: {"price": 1} for key in ("tea", "rice", "salt")}, then.rows("prices")
        assert (then.values("events"), then.values("remade")) == (list("01234"), list("012"))
    with _restored(directory / "now", s3, place, "--topic=prices,remade") as now:
        assert {key: row["price"] for key, row in now.rows("prices").items()} == {"tea": 0, "salt": 1, "oil": 2}
        assert now.values("remade") == ["new"] and len(now.json("topic", "list")) == 2
    refusal = weir.run("restore", place, "--until", lossy, "--data-dir", directory / "lossy", status=1)
    assert "prices-0 cannot be restored" in refusal, refusal
    assert len(weir.json("backup", "prune", place, "--keep=1")["backups"]) == 1
    return f"{weir.json('backup', 'verify', place, '--all')['files']} files are left"


def _move_money(weir: Tool, ending: Event) -> None:
    """Transactions that give all accounts the same balance."""
    balance = 0
    while not ending.is_set():
        balance += 1
        try:
            weir.http("", {"writes": [{"topic": "accounts", "key": f"a{n}", "put": {"n": balance}} for n in range(ACCOUNTS)]})
        except OSError:
            ending.wait(0.05)


def _check_whole(weir: Tool, least: int) -> int:
    """No half transaction is there, and none is missing up to this number. Answers the last."""
    read = weir.ask("read", "bank", "ledger", "input")
    ledgers = [[int(record[4]) for record in read["records"] if record[:2] == ["ledger", index]] for index in range(3)]
    assert ledgers[0] == ledgers[1] == ledgers[2], f"the partitions end in {[ledger[-3:] for ledger in ledgers]}"
    last = ledgers[0][-1]
    assert last >= least and all(number % 5 != 4 for number in ledgers[0]), f"{ledgers[0]} has to reach {least}"
    assert read["offsets"] == {"input-0": last + 1}, f"{read['offsets']} after transaction {last}"
    balances = [row["n"] for row in weir.rows("accounts").values()]
    assert balances == balances[:1] * ACCOUNTS, f"the accounts have {balances}"
    return last


def _check_markers(data: Path) -> None:
    """The commit markers of a transaction have one timestamp in all partitions, whichever nodes have written them."""
    times: list[set[int]] = [set(), set(), set()]
    for index, found in enumerate(times):
        log = b"".join(file.read_bytes() for file in sorted(data.glob(f"ledger-{index}/*.log")))
        at = 0
        while at + 70 <= len(log):
            length, attributes, timestamp, kind = struct.unpack_from(">8xi9xh12xq26xb", log, at)
            if attributes & 0x20 and kind == 1:
                found.add(timestamp)
            at += 12 + length
    in_all = min(map(max, times))
    assert all(time_ms > in_all for time_ms in (times[0] ^ times[1]) | (times[0] ^ times[2])), f"markers differ: {times}"


def _cluster(directory: Path, s3: dict[str, str]) -> str:
    """Backups under transactions of both kinds, one while a leader is killed; the last is the beginning of another cluster."""
    place, wanted, ending = "s3://backups/cluster", [], Event()
    with Cluster("weir", directory / "old", REPLICATED) as old, ThreadPoolExecutor() as pool:
        weir = Tool(old.bootstrap(), s3)
        weir.run("topic", "create", "input")
        weir.run("produce", "input", lines="\n" * INPUT)
        weir.run("topic", "create", "ledger", "--partitions=3")
        weir.run("topic", "create", "accounts", "--partitions=3", *TABLE)
        moving = pool.submit(_move_money, weir, ending)
        try:
            with Program(weir.client("transfer", INPUT), directory / "committed.txt") as producer:
                wait_until("money moves", lambda: weir.rows("accounts"))
                for turn in range(BACKUPS):
                    least = int(producer.lines(len(producer.lines(1)) + 3)[-1])
                    taking = pool.submit(weir.json, "backup", place)
                    if turn == 1:
                        wait_until("the backup runs", lambda: taking.done() or _count(s3, "cluster/running/"))
                        old.brokers[3].kill()
                    wanted.append((least, ["--backup", taking.result()["id"]]))
                    if turn == 0:
                        least = int(producer.lines(len(producer.lines(1)) + 3)[-1])
                        wanted.append((least, ["--until", time.time_ns() // 1_000_000 + 1]))
        finally:
            ending.set()
        moving.result()
    _check_markers(old.brokers[1].data)
    *others, (least, _) = wanted
    for turn, (needed, words) in enumerate(others):
        with _restored(directory / f"alone-{turn}", s3, place, *words) as alone:
            _check_whole(alone, needed)
    new = Cluster("weir", directory / "new", REPLICATED)
    weir.run("restore", place, "--data-dir", new.brokers[2].data, "--node-id=2")
    with new:
        weir = Tool(new.bootstrap())
        assert weir.json("cluster", "replicate")["partitions"] == 7
        weir.http("", {"writes": [{"topic": "accounts", "key": f"a{n}", "put": {"n": -1}} for n in range(ACCOUNTS)]})
        weir.run("cluster", "status", "--spare=2", f"--wait={SECONDS}")
        new.brokers[2].kill()
        weir = Tool(new.bootstrap())
        last = _check_whole(weir, least)
        assert weir.ask("transfer", 1) == "0\n"
    return f"{len(wanted)} restores, the last with {last + 1} transactions"


def _count(s3: dict[str, str], prefix: str) -> int:
    """Objects whose names begin so."""
    with urlopen(f"{s3['AWS_ENDPOINT_URL']}/backups?list-type=2&prefix={prefix}", timeout=SECONDS) as answer:
        return int(answer.read().count(b"<Key>"))


def _killed(weir: Tool, log: Path, when: Callable[[], object], *words: object) -> None:
    """Kills a command as soon as something is so."""
    process = start([str(Weir.binary), *map(str, words)], log, env=weir.variables)
    try:
        wait_until("it has come so far", lambda: when() or process.poll() is not None)
    finally:
        stop(process, 0)


def _kills(directory: Path) -> str:
    """Backups and restores that are killed, two backups at once, and files that are damaged."""
    place, log = directory / "backups", directory / "killed.log"
    with Weir(directory / "old", SETTINGS) as old:
        weir = Tool(old.bootstrap)
        weir.run("topic", "create", "events", "--partitions=40")
        weir.run("produce", "events", "--key-delimiter=:", lines="".join(f"{n}:{n}\n" for n in range(400)))
        weir.run("topic", "create", LONGEST_NAME)
        weir.run("produce", LONGEST_NAME, lines="long\n")
        weir.run("backup", place)
        for written in (0, 1, 20):
            had = len(list(place.glob("segments/*/*/*.log")))
            signs = len(list(place.glob("running/*")))
            _killed(weir, log, lambda: len(list(place.glob("running/*"))) > signs
                    and len(list(place.glob("segments/*/*/*.log"))) >= had + written, "backup", place, "--full")
            weir.run("backup", "verify", place, "--all")
        for sign in place.glob("running/*"):
            os.utime(sign, (0, 0))
        weir.run("produce", "events", lines=_numbers(400, 500))
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda _: weir.run("backup", place, "--keep=1"), range(2)))
        weir.run("backup", "prune", place, "--keep=1")
    verified = weir.json("backup", "verify", place, "--all")
    files = sorted(place.glob("segments/*/*/*.log"))
    assert (len(verified["backups"]), verified["files"]) == (1, len(files)), f"{verified} of {len(files)} files"

    for attempt in range(50):
        half = directory / f"half-{attempt}"
        _killed(weir, log, lambda: list(half.glob("restoring/events-*")), "restore", place, "--data-dir", half)
        if "unfinished" in (half / "weir.meta").read_text():
            break
    refusal = weir.run("serve", "--data-dir", half, "--listen=127.0.0.1:0", "--admin-listen=127.0.0.1:0", status=1)
    assert "unfinished restore" in refusal, refusal
    with _restored(directory / "new", {}, place) as new:
        assert sorted(map(int, new.values("events"))) == list(range(500))
        assert new.values(LONGEST_NAME) == ["long"]

    files[-1].write_bytes(files[-1].read_bytes()[:-1] + b"\xff")
    assert str(files[-1]) in weir.run("restore", place, "--data-dir", directory / "damaged", status=1)
    assert not (directory / "damaged").exists()
    files[0].unlink()
    problems = weir.run("backup", "verify", place, status=1)
    assert f"{files[0]} is missing" in problems and f"{files[-1]} is corrupt" in problems, problems
    return f"{len(files)} files"


def _rights(directory: Path) -> str:
    """A user with the rules that the manual names takes a whole backup, within a quota; with fewer, none."""
    directory.mkdir(parents=True)
    (directory / "password").write_text("of the admin")
    (directory / "password").chmod(0o600)
    settings = SETTINGS | AUTHORIZER | {"listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT", "weir.admin.user": "admin",
                                        "weir.admin.password.file": str(directory / "password")}

    def logged_in(broker: Broker, user: str) -> Tool:
        file = directory / f"{user}.properties"
        file.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username={user}\n"
                        f"sasl.password=of the {user}\n")
        return Tool(broker.bootstrap, {"WEIR_COMMAND_CONFIG": str(file)})

    with Weir(directory / "old", settings) as old:
        admin, keeper = logged_in(old, "admin"), logged_in(old, "keeper")
        admin.run("user", "add", "keeper", lines="of the keeper\n")
        admin.run("topic", "create", "events")
        admin.run("produce", "events", lines=_numbers(0, 20_000))
        admin.run("group", "reset", "billing", "--topic=events", "--to-offset=3", "--execute")
        admin.run("quota", "set", "consumer_byte_rate=200000", "--user=keeper")
        admin.run("acl", "allow", "keeper", "describe,describe-configs", "cluster", "group:*")
        admin.run("acl", "allow", "keeper", "describe", "transactional-id:*")
        assert "AUTHORIZATION_FAILED" in keeper.run("backup", directory / "backups", status=1)
        admin.run("acl", "allow", "keeper", "read,describe-configs", "topic:*")
        keeper.run("backup", directory / "backups")
    restored = keeper.json("restore", directory / "backups", "--data-dir", directory / "new")
    assert (restored["topics"], restored["groups"], restored["rules"]) == (1, 1, 7), restored
    return f"{restored['bytes']} bytes"


def _run(run: Run, broker: Broker) -> None:
    """Each check has brokers of its own. Apache Kafka has no such commands."""
    if run.kind != "weir":
        return
    directory = run.directory / "backup"
    with moto.bucket(directory, "backups") as s3, ThreadPoolExecutor(2) as pool:
        checks: dict[str, Callable[[], str]] = {
            "cluster": lambda: _cluster(directory / "cluster", s3),
            "node": lambda: _node(directory / "node"),
            "moment": lambda: _moment(directory / "moment", s3),
            "kills": lambda: _kills(directory / "kills"),
            "rights": lambda: _rights(directory / "rights"),
        }
        list(pool.map(lambda name: run.check("backup", f"backup.{name}", checks[name]), checks))


def _prepare() -> None:
    install.venv()
    moto.prepare()


SUITES = [Suite("backup", "Backups, with confluent-kafka and moto", lambda: "this tree", _prepare, body=_run, restarts=False)]
