"""The suite of tables: rows that Kafka's producers write are found over HTTP, and an EventSource is told every change."""

import json
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path
from typing import Callable, Iterator
from urllib.parse import urlencode
from urllib.request import urlopen

from . import full_text, go, install, java, paths, repeats, scattered, scattered_reads, tables_past, unique
from .brokers import PROFILES, Broker, Weir
from .cluster import SETTINGS as CLUSTER_SETTINGS
from .cluster import Cluster
from .process import await_line, run, start, stop, tail
from .scattered import Scattered
from .suite import Run, Suite

WATCHER = paths.TARGET / "tables"
FRANZ_GO = [str(go.PROGRAM), "write-rows"]

SETTINGS = ["cleanup.policy=compact", "kv.enable=true", "kv.indexes=city"]
CITIES = ["Oslo", "Rome", "Bergen"]
# So many changes are written in a row, with a pause after each, and so many keys have them.
CHANGES = 500
PAUSE_SECONDS = 0.001
KEYS = 200
SECONDS = 300

# A change that was written, or was told of: revision, key and value, which is None when the row was deleted.
Change = tuple[str, str, dict | None]


class Program:
    """A program that runs, with its output in a file and its errors in another."""

    def __init__(self, command: list[str], output: Path):
        self.output, self.log = output, output.with_suffix(".log")
        with open(output, "wb") as file:
            self.process = start(command, self.log, stdin=subprocess.PIPE, stdout=file)

    def tell(self, lines: str) -> None:
        """Gives it something to read."""
        self.process.stdin.write(lines.encode())
        self.process.stdin.flush()

    def lines(self, count: int) -> list[str]:
        """What it has printed, once there are so many lines."""
        end = time.monotonic() + SECONDS
        while len(lines := self.output.read_text().split("\n")[:-1]) < count:
            if self.process.poll() is not None or time.monotonic() > end:
                raise AssertionError(f"{len(lines)} of {count} lines are in {self.output}: {tail(self.log)}")
            time.sleep(0.1)
        return lines

    def __enter__(self) -> "Program":
        return self

    def __exit__(self, *problem) -> None:
        stop(self.process, 0)


@contextmanager
def _table(broker: Broker, name: str, writer: list[str], partitions: int) -> Iterator[tuple[Program, Program]]:
    """Makes a table of several partitions, with a producer for it and an EventSource that watches it."""
    configs = [f"--config={setting}" for setting in SETTINGS]
    run([str(Weir.binary), "topic", "create", name, f"--partitions={partitions}", *configs, "-b", broker.bootstrap],
        broker.directory / "tables.log", f"making the table {name}")
    watch = ["node", str(WATCHER / "watch.js"), f"http://{broker.bootstrap}/kv/{name}?watch"]
    with (Program(watch, broker.directory / f"{name}-seen.txt") as watcher,
          Program([*writer, broker.bootstrap, name], broker.directory / f"{name}-written.txt") as producer):
        await_line(watcher.process, watcher.log, "watching", SECONDS)
        yield producer, watcher


def _write(producer: Program, turn: int) -> None:
    """Has rows made, written again and deleted."""
    for number in range(turn * CHANGES, (turn + 1) * CHANGES):
        value = json.dumps({"city": CITIES[number % len(CITIES)], "number": number}) if number % 7 else ""
        producer.tell(f"user-{number % KEYS}\t{value}\n")
        time.sleep(PAUSE_SECONDS)


def _written(lines: list[str]) -> list[Change]:
    """What a producer has written, by partition and offset."""
    rows = [line.split("\t") for line in lines]
    changes = [(revision, key, json.loads(value) if value else None) for key, value, revision in rows]
    return sorted(changes, key=lambda change: [int(number) for number in change[0].split(":")])


def _told(row: dict) -> Change:
    """What an event, or a search, says of a row."""
    return row["revision"], row["key"], row.get("value")


def _check_seen(written: list[Change], watcher: Program) -> None:
    """The watcher was told each change once, and those of a partition in their order."""
    seen = [_told(json.loads(line)) for line in watcher.lines(len(written))]
    _same(written, sorted(seen, key=lambda change: int(change[0].split(":")[0])), "seen")


def _same(expected: list[Change], found: list[Change], what: str) -> None:
    for one, other in zip(expected, found):
        if one != other:
            raise AssertionError(f"written was {one}, {what} {other}")
    if len(expected) != len(found):
        raise AssertionError(f"{len(expected)} were written, {what} {len(found)}")


def _producer(broker: Broker, name: str, writer: list[str], refusal: str, partitions: int = 4,
              disturb: Callable[[], None] = lambda: None) -> str:
    """What a producer writes is told to a watcher and found by an index; a record that is no row is refused."""
    with _table(broker, name, writer, partitions) as (producer, watcher):
        producer.tell("wrong\t[1]\n")
        [answer] = producer.lines(1)
        if refusal not in answer:
            raise AssertionError(f"a value that is no JSON object was answered {answer}")
        # A producer's first batch for a partition can be overtaken by its second if the leader changes, and then expires.
        _write(producer, 0)
        producer.lines(1 + CHANGES)
        disturb()
        _write(producer, 1)
        written = _written(producer.lines(1 + 2 * CHANGES)[1:])
        _check_seen(written, watcher)

    def ask(**words: str) -> dict:
        with urlopen(f"http://{broker.bootstrap}/kv/{name}?{urlencode(words)}", timeout=SECONDS) as answer:
            return json.load(answer)

    rows = [change for change in {change[1]: change for change in written}.values() if change[2]]
    _same(sorted(rows), sorted(map(_told, ask()["rows"])), "in the table is")
    in_oslo, condition = [row for row in rows if row[2]["city"] == "Oslo"], "city = 'Oslo'"
    _same(sorted(in_oslo), sorted(map(_told, ask(where=condition)["rows"])), "found was")
    explained = ask(where=condition, explain="")["explain"]
    if "looks up city" not in explained:
        raise AssertionError(f"the index does not serve: {explained}")
    return f"{len(written)} changes seen, {len(in_oslo)} of {len(rows)} rows found by the index"


def _event_source(broker: Broker, partitions: int = 4) -> str:
    """An EventSource misses nothing and hears nothing twice when the broker is killed or stopped, and comes back."""
    with _table(broker, "tables-watched", FRANZ_GO, partitions) as (producer, watcher):
        for turn, end in enumerate((broker.kill, broker.stop)):
            _write(producer, 3 * turn)
            end()
            _write(producer, 3 * turn + 1)
            broker.start()
            _write(producer, 3 * turn + 2)
            written = _written(producer.lines(3 * (turn + 1) * CHANGES))
            _check_seen(written, watcher)
    return f"{len(written)} changes seen, over a kill and a stop"


def _run(run: Run, broker: Broker) -> None:
    """Apache Kafka has no tables, so there is nothing to ask of it."""
    def alone(name: str, check: Callable[[Broker], str]) -> str:
        with Weir(run.directory / name, PROFILES["matrix"]) as own:
            return check(own)

    def on_three(name: str, check: Callable[[Cluster], str], settings: dict[str, str] = CLUSTER_SETTINGS) -> str:
        with Cluster("weir", run.directory / name, settings) as cluster:
            return check(cluster)

    if run.kind == "weir":
        run.check("tables", "tables.full_text", lambda: on_three("full-text", full_text.beside_sqlite))
        run.check("tables", "tables.java", lambda: _producer(broker, "tables-java", java.ours("write-rows"), "InvalidRecordException"))
        run.check("tables", "tables.franz_go", lambda: _producer(broker, "tables-franz-go", FRANZ_GO, "INVALID_RECORD"))
        run.check("tables", "tables.event_source", lambda: alone("tables", _event_source))
        run.check("tables", "tables.past", lambda: tables_past.past(run.directory / "past"))
        run.check("tables", "tables.groups", lambda: tables_past.groups(run.directory / "groups"))
        run.check("tables", "tables.replicas", lambda: tables_past.replicas(run.directory / "replicas"))
        run.check("tables", "tables.unique", lambda: unique.on_one_node(run.directory / "unique"))
        run.check("tables", "tables.unique_cluster", lambda: on_three("unique-cluster", unique.in_cluster, PROFILES["tools"]))
        run.check("tables", "tables.repeats_alone", lambda: repeats.alone(run.directory / "repeats-alone"))
        run.check("tables", "tables.repeats_among_three", lambda: on_three("repeats-among-three", repeats.in_cluster))


def _run_scattered(run: Run, mode: str) -> None:
    partitions = scattered.PARTITIONS

    def with_own_kills(check: Callable[[Scattered], str]) -> Callable[[Scattered], str]:
        """The check kills brokers in every mode. A further kill would leave partitions without a majority."""
        def moving(six: Scattered) -> str:
            six.start_moving()
            return check(six)
        return moving

    def races(six: Scattered) -> str:
        six.create("log")
        return unique.in_cluster(six, partitions)

    scattered.run_checks(run, "tables", mode, {
        "java": lambda six: _producer(six.entry, "tables-java", java.ours("write-rows"), "InvalidRecordException", partitions,
                                      six.disturb),
        "franz_go": lambda six: _producer(six.entry, "tables-franz-go", FRANZ_GO, "INVALID_RECORD", partitions, six.disturb),
        "reads": scattered_reads.check,
        "full_text": with_own_kills(lambda six: full_text.beside_sqlite(six, partitions)),
        "event_source": with_own_kills(lambda six: _event_source(six.entry, partitions)),
        "history": with_own_kills(lambda six: tables_past.history(six, partitions)),
        "unique": with_own_kills(races),
        "repeats": with_own_kills(lambda six: repeats.in_cluster(six, partitions)),
    })


NOT_SCATTERED = {
    "they name offsets of a single partition; `history` reads the past and resumes a group": "past, groups",
    "its second half reads a whole table from the last broker; `history` is its first half": "replicas",
}


def _prepare() -> None:
    install.classes()
    go.prepare()
    install.npm("tables", paths.SOURCES / "tables", WATCHER)


SUITES = [
    Suite("tables", "Tables: Kafka's producers, and an EventSource", lambda: "this tree", _prepare, body=_run, restarts=False,
          scattered=_run_scattered, not_scattered=NOT_SCATTERED),
]
