"""Exports and imports that go on: killed, cut off, doubled, and late."""

import os
import random
import signal
import subprocess
from contextlib import ExitStack, suppress
from itertools import count
from pathlib import Path

import tool
from servers import Database, Sqlite, free_port, started
from tool import call, has, make, produce, rows, said, same, until
from wire import Wire

KILLS = int(os.environ.get("WEIR_FOLLOWER_KILLS", "3"))
SEED = int(os.environ.get("WEIR_FOLLOWER_SEED", "1"))
STARTS = 30
_numbers = count()


class Ended(AssertionError):
    """A command has ended that was to go on."""


class Running:
    """A command that goes on until it is stopped."""

    def __init__(self, stack: ExitStack, *words: str) -> None:
        self._log = Path(f"running-{next(_numbers)}.log")
        self.process = started(stack, [tool.BINARY, *words], self._log)

    def said(self) -> str:
        """All so far; it has to run still."""
        if self.process.poll() is not None:
            raise Ended(self._log.read_text())
        return self._log.read_text()

    def says(self, words: str) -> "Running":
        """Waits for these."""
        until(f"it says {words}", lambda: words in self.said())
        return self

    def stop(self) -> None:
        """As a service is stopped."""
        self.process.terminate()
        same(self.process.wait(), 0)


def impatient(stack: ExitStack, *words: str) -> Running:
    """One that follows, and soon misses its broker. A slow first answer ends it, so it is started again."""
    for _ in range(STARTS - 1):
        running = Running(stack, *words, "--timeout=1")
        with suppress(Ended):
            return running.says("following")
    return Running(stack, *words, "--timeout=1").says("following")


class Counts:
    """A table whose every write has another number, and one of theirs whose triggers note each write."""

    def __init__(self, database: Database, theirs: str, *options: str) -> None:
        self.database, self.theirs, self.name, self._options = database, theirs, f"{database.name}-{theirs}", options
        self.random, self._next = random.Random(SEED), count()
        self.rows: dict[str, str] = {}
        note = f"insert into {theirs}_writes values (new.id, new.n)"
        function = f"create function {theirs}_note() returns trigger language plpgsql as 'begin {note}; return new; end';"
        body = {"sqlite": f"begin {note}; end", "mariadb": note, "postgres": f"execute function {theirs}_note()"}[database.name]
        database.ask(f"create table {theirs} (id int primary key, n int); create table {theirs}_writes (id int, n int);"
                     + (function if database.name == "postgres" else "")
                     + "".join(f"create trigger {theirs}_{it} after {it} on {theirs} for each row {body};" for it in ("insert", "update")))
        call("topic", "create", self.name, "--partitions=3", "--config=cleanup.policy=compact", "--config=kv.enable=true", *options)

    def follow(self, port: int = 0) -> list[str]:
        """The words for a follower."""
        return ["kv", "export", self.name, self.database.address(port), "--table", self.theirs, "--follow", *self._options]

    def write(self, keys: int = 200) -> None:
        """Writes some rows, and deletes some."""
        changes = {str(key): None if self.random.random() < 0.2 else {"n": next(self._next)} for key in self.random.sample(range(3000), keys)}
        produce(self.name, changes, *self._options)
        self.rows = {key: n for key, n in self.rows.items() if key not in changes} | {key: str(it["n"]) for key, it in changes.items() if it}

    def arrive(self, *followers: Running) -> None:
        """Waits until their table has all; no write was made twice."""
        def has_all() -> bool:
            for follower in followers:
                follower.said()
            return {key: n for key, n in self.database.ask(f"select id, n from {self.theirs}")} == self.rows
        until("the table is up to date", has_all, 0.1)
        same(self.database.ask(f"select id, n from {self.theirs}_writes group by id, n having count(*) > 1"), [])


def exactly_once(database: Database) -> str:
    """Under kills, with a commit whose answer is lost, and with a second follower."""
    with ExitStack() as stack:
        counts, wire = Counts(database, "counts"), Wire(database.port) if database.port else None
        counts.write(2500)
        for _ in range(KILLS):
            follower = Running(stack, *counts.follow())
            for _ in range(counts.random.randint(1, 3)):
                counts.write()
            follower.process.kill()
        follower = Running(stack, *counts.follow(wire.port if wire else 0)).says("following")
        if wire:
            wire.loses_a_commit = True
            counts.write()
            follower.says("retrying")
        counts.arrive(follower)
        second = Running(stack, *counts.follow()).says("following")
        counts.write()
        until("one is overtaken", lambda: "resuming from its position" in follower.said() + second.said())
        counts.write()
        counts.arrive(follower, second)
        follower.process.kill()
        counts.write()
        counts.arrive(second)
        second.stop()
        if database.port:
            produce(counts.name, {str(2 ** 40): {"n": 0}})
            has(said(*counts.follow(), status=1).lower(), "out of range")
            produce(counts.name, {str(2 ** 40): None})
            Running(stack, *counts.follow()).says("following").stop()
        has(said(*counts.follow()[:-1], status=1), "has offsets from an export with --follow")

        # Offsets of a topic that is gone say nothing of the new one.
        call("topic", "delete", counts.name, "--yes")
        make(counts.name)
        counts.rows = {}
        counts.write()
        has(said(*counts.follow(), status=1), "followed a different", "--replace")
        counts.arrive(Running(stack, *counts.follow(), "--replace"))
    return f"{KILLS} kills of seed {SEED}"


def later_rows(database: Database) -> str:
    """A follower makes its table at the first row, and again if it is dropped; later rows come back as they were."""
    name = f"{database.name}-later"
    make(name)
    with ExitStack() as stack:
        follower = Running(stack, "kv", "export", name, database.address(), "--table", "later", "--follow").says("when")
        produce(name, {"a": {"n": 1, "at": "2026-05-01T09:30:00Z"}})
        follower.says("following")
        produce(name, {"b": {"n": "many", "new": [1]}, "c": {"n": "3", "at": "2026-05-01T11:30:00.25+02:00"}})
        follower.says('added columns for new fields: "new"')
        until("all are there", lambda: database.one("select count(*) from later") == "3")
        call("kv", "import", f"{name}-back", database.address(), "--table", "later")
        same(rows(f"{name}-back"), rows(name))
        database.ask("drop table later")
        produce(name, {"d": {}})
        follower.says("exported 4 rows").stop()
    return "made, outgrown, dropped"


def polling(database: Database) -> str:
    """Rows that change, come late, have no time or one in the future; each is written once."""
    name = f"{database.name}-polled"
    kind = {"sqlite": "text", "postgres": "timestamptz", "mariadb": "datetime(3)"}[database.name]
    database.ask(f"create table polled (id int primary key, n int, at {kind}, day boolean); insert into polled values "
                 "(1, 1, '2020-01-01 00:00:10', null), (2, 2, null, null), (3, 3, '2999-01-01 00:00:00', null)")
    words = ["kv", "import", name, database.address(), "--table", "polled", "--follow", "--every", "100ms", "--changed"]
    has(said(*words, "day", status=1), "needs a timestamp or a counter")

    def arrive(poller: Running, expected: dict[str, int]) -> None:
        until(f"it has {expected}", lambda: poller.said() and {key: row["n"] for key, row in rows(name).items()} == expected, 0.1)

    with ExitStack() as stack:
        poller = Running(stack, *words, "at", "--overlap", "1h").says("this misses deletions")
        database.ask("update polled set n = 10, at = '2020-01-01 00:00:30' where id = 1; update polled set n = 20 where id = 2")
        arrive(poller, {"1": 10, "2": 20, "3": 3})
        database.ask("insert into polled values (4, 4, '2020-01-01 00:00:20', null); delete from polled where id = 2")
        arrive(poller, {"1": 10, "2": 20, "3": 3, "4": 4})
        poller.process.kill()
        database.ask("update polled set n = 40 where id = 4")
        poller = Running(stack, *words, "at", "--overlap", "1ms").says("keeps 1 row").says("imported 1 row")
        database.ask("insert into polled values (5, 5, '2020-01-01 00:00:40', null)")
        arrive(poller, {"1": 10, "2": 20, "3": 3, "4": 40, "5": 5})
        poller.stop()
    same(len(call("consume", name, "-e").stdout.splitlines()), 8)
    return "8 changes, 8 records"


def broker_lost() -> str:
    """The broker is killed under a follower and a poller; and deletions leave the log while nobody follows."""
    database, address = Sqlite("lost.db"), f"127.0.0.1:{free_port()}"
    at = ("-b", address)
    serve = ("serve", "--listen", address, "--admin-listen", "127.0.0.1:0", "--data-dir", "own", "--set", "log.cleaner.backoff.ms=100")
    with ExitStack() as stack:
        broker = Running(stack, *serve).says("weir ready")
        counts = Counts(database, "lost", *at)
        counts.write()
        follower = impatient(stack, *counts.follow())
        poller = impatient(stack, "kv", "import", "echo", database.address(), "--table", "lost", "--follow", "--changed=n", "--every=100ms", *at)
        broker.process.kill()
        follower.says("retrying")
        poller.says("retrying")
        Running(stack, *serve).says("weir ready")
        counts.write()
        counts.arrive(follower)
        newest = max(counts.rows, key=lambda key: int(counts.rows[key]))
        until("it is back", lambda: poller.said() and counts.rows[newest].encode() in _output("kv", "get", "echo", newest, *at), 0.1)
        poller.stop()
        follower.stop()

        call("topic", "alter", counts.name, *(f"--set={it}" for it in ("delete.retention.ms=1", "segment.ms=1", "min.cleanable.dirty.ratio=0")), *at)
        produce(counts.name, {newest: None}, *at)
        del counts.rows[newest]

        def is_forgotten() -> bool:
            produce(counts.name, {str(key): None for key in range(5000, 5020)}, *at)
            return newest.encode() not in _output("consume", counts.name, "-e", "-f", "%k\\n", *at).split()
        until("the deletion has left the log", is_forgotten, 0.1)
        has(said(*counts.follow(), status=1), "delete.retention.ms", "--replace")
        call("topic", "alter", counts.name, "--set=delete.retention.ms=86400000", "--set=min.compaction.lag.ms=86400000", *at)
        call(*(word for word in counts.follow() if word != "--follow"), "--replace")
        database.ask("delete from lost_writes")
        counts.write()
        counts.arrive(Running(stack, *counts.follow()))
    return "killed, and compacted"


def cluster() -> str:
    """Partitions with different leaders, of which one dies."""
    with ExitStack() as stack:
        counts = Counts(Sqlite(), "spread")
        counts.write()
        follower = Running(stack, *counts.follow()).says("following")
        counts.write()
        os.kill(int(os.environ["WEIR_COMPAT_NODES"].split(",")[0]), signal.SIGKILL)
        counts.write()
        counts.arrive(follower)
    return "three nodes, then two"


def _output(*words: str) -> bytes:
    """What a command prints, whether it succeeds or not."""
    return subprocess.run([tool.BINARY, *words], capture_output=True, timeout=tool.SECONDS).stdout
